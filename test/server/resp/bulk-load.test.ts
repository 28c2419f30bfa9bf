// @shares-process
import t from '../../support/tap.ts';
import { until } from '../../support/until.ts';
import { ask } from '../support/http.ts';
import { openServer } from '../support/open-server.ts';
import { encode, RespClient } from './support/resp-client.ts';

for (const [path, values] of [
  ['the fast path', Array<string>(10).fill('x'.repeat(100))],
  ['the general path', ['x'.repeat(20_000)]],
] as const)
  t.test(`a bulk load on ${path} has about 1 MiB under way while the cluster is slow`, async (t) => {
    const { node, port } = await openServer(t, { commandTimeoutMs: 60_000 });
    const client = new RespClient(port);
    t.teardown(() => client.socket.destroy());
    const command = encode('LPUSH', 'events', ...values);
    const fitting = Math.ceil(2 ** 20 / command.length);
    await client.say(command);
    node.holding = true;
    const replies = client.say(...Array<Buffer>(3 * fitting).fill(command));
    const batches: number[] = [];
    while (node.commandsApplied <= 3 * fitting) {
      const before = node.commandsApplied;
      await until('commands', () => node.waiting > 0);
      // Each round trip lets the server read more.
      for (let i = 0; i < 40; i++) await ask(port, '/healthz');
      node.work();
      batches.push(node.commandsApplied - before);
    }
    t.ok(Math.max(...batches) <= fitting, `at most ${fitting} at once: ${batches.join(', ')}`);
    const sizes = Array.from({ length: 3 * fitting }, (_, n) => `:${(n + 2) * values.length}`);
    t.ok((await replies) === sizes.join(' '), 'every command succeeds, in order');
  });
