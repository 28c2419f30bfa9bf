// @shares-process
// What becomes of HTTP and Redis commands when their server or node stops.
import { once } from 'node:events';
import { get, type IncomingMessage } from 'node:http';
import t from '../support/tap.ts';
import { Client } from '../../lib/client.ts';
import { startServer } from '../../lib/server.ts';
import { pause, until } from '../support/until.ts';
import { encode, RespClient } from './resp/support/resp-client.ts';
import { HoldingNode } from './support/holding-node.ts';
import { ask } from './support/http.ts';
import { serveOneNode } from './support/serve-one-node.ts';

t.jobs = 4;

for (const stopped of ['server', 'node'] as const) {
  t.test(
    `a stopping ${stopped} completes a request with several steps, and puts back the value of a caller who has left`,
    async (t) => {
      const holding = await HoldingNode.start(t);
      await using server = await startServer({
        node: holding.node,
        listen: { port: 0 },
        limits: { commandTimeoutMs: 600_000 },
      });
      const local = Client.local(holding.real, { timeoutMs: 60_000 });
      await Promise.all(Array.from({ length: 25_000 }, (_, n) => local.map('m').put(`k${n}`, 1)));
      await local.stack('s').push('oak');
      // Neither of these may delay the close.
      const waiting = ask(server.port, '/v1/stacks/empty/pop', { body: '{"waitMs":50000}' });
      const [events] = (await once(get(`http://${server.address}/v1/maps/other?watch`), 'response')) as [
        IncomingMessage,
      ];
      events.resume();
      await until('the wait', () => holding.real.metrics().takers === 1);
      holding.hold();
      const cleared = ask(server.port, '/v1/maps/m?prefix=k', { method: 'DELETE' });
      const leaving = new RespClient(server.port);
      leaving.socket.write(encode('BLPOP', 's', '0'));
      await holding.untilHeld(2);
      leaving.socket.resetAndDestroy();
      await until('the caller to be gone', () => server.connections.resp === 0);
      const submitted = t.capture(holding.real, 'submit', holding.real.submit.bind(holding.real));
      const closed = { server, node: holding.real }[stopped].close();
      t.equal((await waiting).status, 503);
      holding.release();
      t.match(await cleared, { status: 200, text: '25000' });
      await closed;
      t.ok(
        submitted.args().some(([frames]) => Buffer.from(frames).includes('oak')),
        'the value is pushed again',
      );
    },
  );

  t.test(
    `a stopping ${stopped} answers pops that stall for longer than the default grace period`,
    async (t) => {
      const holding = await HoldingNode.start(t);
      await using server = await startServer({
        node: holding.node,
        listen: { port: 0 },
        limits: { commandTimeoutMs: 60_000 },
      });
      await Client.local(holding.real).stack('s').pushMany(['oak', 'oak', 'oak']);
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
    const id = await Client.local(served.node).queue('q').push(1, { keepResultMs: 60_000 });
    const clients = [
      'BLPOP empty 0',
      'queue take empty --wait 60s',
      'locks acquire l --wait 60s',
      `queue result q ${id} --wait 60s`,
    ].map((blocking) => {
      const client = new RespClient(served.port);
      const commands = ['PING', blocking, 'PING', 'LPUSH behind 1'];
      client.socket.write(Buffer.concat(commands.map((command) => encode(...command.split(' ')))));
      return client;
    });
    const local = Client.local(served.node);
    await until(
      'the waits',
      async () => served.node.metrics().takers === 2 && (await local.lock('l').state()).waiting === 1,
    );
    await until('the first replies', () => clients.every(({ text }) => text !== ''));
    await served[stopped].close();
    await Promise.all(clients.map(({ closed }) => closed));
    for (const { text } of clients) t.equal(text, '+PONG\r\n');
    if (stopped === 'server')
      t.strictSame(
        [await local.stack('behind').exists(), (await local.lock('l').state()).waiting],
        [false, 0],
      );
  });
}
