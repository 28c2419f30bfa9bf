// The table of crowds, of which request-costs.slow.test.ts has a sample, and a load beyond the nodes' memory.
// The rows for RESP are in redis-crowds.soak.test.ts, and those of consumers in slow-consumers.soak.test.ts.
import t from '../support/tap.ts';
import { TestCluster } from '../support/cluster/test-cluster.ts';
import {
  checkConsumers,
  checkCrowd,
  checkProducers,
  connectionKib,
  CROWDS,
  peakMibOf,
  PROTOCOLS,
  SKIP as skip,
} from './support/crowds.ts';

t.setTimeout(3_600_000);

for (const [name, crowd] of Object.entries(CROWDS).filter(([, { consumes }]) => consumes !== true))
  for (const protocol of (crowd.protocols ?? PROTOCOLS).filter((other) => other !== 'RESP'))
    for (const hasTls of [false, true])
      t.test(`${crowd.callers} ${name}, ${protocol}${hasTls ? ', TLS' : ''}`, { skip }, (t) =>
        checkCrowd(t, crowd, protocol, { hasTls }),
      );

for (const kind of ['stack', 'queue'] as const)
  t.test(`200 clients of the library take 2 MB from a ${kind}`, { skip }, (t) => checkConsumers(t, kind));

t.test('150 clients of the library push 3 MB', { skip }, checkProducers);

for (const protocol of PROTOCOLS)
  t.test(`an idle connection costs what docs/sizing.md says, ${protocol}`, { skip }, async (t) => {
    const [plain, tls] = [await connectionKib(t, protocol, false), await connectionKib(t, protocol, true)];
    t.ok(plain <= 20 && tls <= 80, `${plain} KiB, and ${tls} KiB with TLS`);
  });

t.test('a load of 1 GB into nodes of 256 MiB', { skip }, async (t) => {
  const cluster = await TestCluster.start(t, { args: ['--max-memory-mb=256'] });
  const client = await cluster.client({ timeoutMs: 120_000 });
  const values = Array.from({ length: 100 }, (_, n) => String(n).padEnd(1000, '.'));
  let sent = 0;
  const load = async (): Promise<void> => {
    while (sent++ < 10_000) await client.stack('s').pushMany(values);
  };
  await Promise.all(Array.from({ length: 64 }, load));
  t.equal(await client.stack('s').size(), 1_000_000);
  for (const node of cluster.nodes) {
    const peakMib = peakMibOf(node);
    t.ok(peakMib <= 256, `node ${node.id} has used at most ${peakMib} MiB`);
  }
});
