// @shares-process
// What becomes of HTTP and Redis commands when their server or node stops.
import t from '../support/tap.ts';
import { Client } from '../../lib/client/index.ts';
import { startServer } from '../../lib/server/index.ts';
import { pause, until } from '../support/until.ts';
import { encode, RespClient } from './resp/support/resp-client.ts';
import { HoldingNode } from './support/holding-node.ts';
import { ask } from './support/http.ts';
import { serveOneNode } from './support/serve-one-node.ts';

t.jobs = 4;

for (const stopped of ['server', 'node'] as const) {
  t.test(
    `a stopping ${stopped} answers pops that stall for longer than the default grace period`,
    async (t) => {
      const holding = await HoldingNode.start(t);
      await using server = await startServer({
        node: holding.node,
        listen: { port: 0 },
        limits: { commandTimeoutMs: 60_000 },
      });
      await Client.local(holding.real).pushMany('s', ['oak', 'oak', 'oak']);
      holding.hold();
      const replies = Promise.all([
        ask(server.port, '/sPop', { body: 's' }).then(({ text }) => text),
        ...['LPOP s', 'BLPOP s 0'].map((command) => new RespClient(server.port).say(command)),
      ]);
      await holding.untilHeld(3);
      const closed = { server, node: holding.real }[stopped].close();
      await pause(2200);
      holding.release();
      t.strictSame(await replies, ['oak\n', '$3 oak', '*2 $1 s $3 oak']);
      await closed;
    },
  );

  t.test(`a stopping ${stopped} answers neither a blocked command nor those behind it`, async (t) => {
    const served = await serveOneNode(t);
    await Client.local(served.node).lock('l').acquire();
    const clients = ['BLPOP empty 0', 'queue take empty --wait 60', 'locks acquire l --wait 60'].map(
      (blocking) => {
        const client = new RespClient(served.port);
        const commands = ['PING', blocking, 'PING', 'LPUSH behind 1'];
        client.socket.write(Buffer.concat(commands.map((command) => encode(...command.split(' ')))));
        return client;
      },
    );
    const local = Client.local(served.node);
    await until(
      'the waits',
      async () => served.node.metrics().takers === 2 && (await local.lock('l').state()).waiting === 1,
    );
    await served[stopped].close();
    await Promise.all(clients.map(({ closed }) => closed));
    for (const { text } of clients) t.equal(text, '+PONG\r\n');
    if (stopped === 'server')
      t.strictSame([await local.exists('behind'), (await local.lock('l').state()).waiting], [false, 0]);
  });
}
