// @shares-process
import { Agent } from 'node:http';
import t from '../../support/tap.ts';
import { Client } from '../../../lib/index.ts';
import { ask } from '../support/http.ts';
import { serveOneNode } from '../support/serve-one-node.ts';

const { node, port } = await serveOneNode(t);
const metrics = node.metrics.bind(node);

t.test('concurrent scrapes share renderings, and none is older than its request', async (t) => {
  await using client = Client.local(node);
  const agent = new Agent({ keepAlive: true });
  t.teardown(() => agent.destroy());
  const askTogether = (path: string): ReturnType<typeof ask>[] =>
    Array.from({ length: 32 }, () => ask(port, path, { agent }));
  // On open connections, the requests arrive together.
  await Promise.all(askTogether('/healthz'));
  let renderings = 0;
  node.metrics = () => (renderings++, metrics());
  const scrapes = await Promise.all(askTogether('/metrics'));
  t.ok(scrapes.every(({ status, text }) => status === 200 && text.includes('\ncordwood_machine_stacks 0\n')));
  t.ok(renderings <= 8, `${renderings} renderings`);

  for (let stacks = 1; stacks <= 5; stacks++) {
    const earlier = ask(port, '/metrics');
    await client.stack(`stack ${stacks}`).push(1);
    t.match((await ask(port, '/metrics')).text, `\ncordwood_machine_stacks ${stacks}\n`);
    await earlier;
  }
});
