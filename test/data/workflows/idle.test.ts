// Workers that have nothing to do, in virtual time.
import t from 'tap';
import { Client } from '../../../lib/built-in/client.ts';
import { Deployment } from '../../sim/pairs/deployment.ts';
import { loadServer } from '../../sim/pairs/pair-run.ts';

await loadServer();
const timeouts = { heartbeatMs: 2000, electionTimeoutMs: 10_000 };
const deployment = new Deployment({ seed: 1, snapshotLogBytes: 1 << 30, timeouts });
let entries = NaN;
let reason: string | undefined;

await deployment.run(async () => {
  const leader = await deployment.ready();
  // Any client renews its session now and then.
  const client = await Client.connect({ addresses: deployment.addresses, sessionTtlMs: 3_600_000 });
  const flow = client.workflow('idle', { strict: true }, (run) =>
    run.id === 'held' ? Promise.reject(new TypeError('a bug')) : run.waitFor('never'),
  );
  const working = Promise.all([
    flow.work({ onError: () => undefined }),
    client.workflow('unused', { version: 2 }, () => 0).work(),
  ]);
  for (const id of ['held', 'waiting']) await flow.start(null, { id });
  await deployment.sleep(30_000);
  const before = leader.raft!.status().commitIndex;
  await deployment.sleep(150_000);
  entries = leader.raft!.status().commitIndex - before;
  reason = (await flow.get('held'))!.held?.reason;
  await client.close();
  await working;
});

t.match(reason, /a bug/);
t.equal(
  entries,
  0,
  'a worker with a waiting and a held run writes nothing, nor does one with a version and no runs',
);
