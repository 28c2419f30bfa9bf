// @shares-process
// Workers that have nothing to do, in virtual time.
import t from '../../support/tap.ts';
import { Client } from '../../../lib/built-in/client.ts';
import { CODE_KEY } from '../../../lib/extensions/workflows/layout.ts';
import { Deployment } from '../../sim/pairs/deployment.ts';
import { loadServer } from '../../sim/pairs/pair-run.ts';

await loadServer();
const timeouts = { heartbeatMs: 2000, electionTimeoutMs: 10_000 };
const deployment = new Deployment({ seed: 1, snapshotLogBytes: 1 << 30, timeouts });
let entries = NaN;
let reason: string | undefined;
/** By the id of a run: the version that has ended or held it, soon after the start of an older worker and after half a minute. */
const results: Record<string, unknown[]> = {};

await deployment.run(async () => {
  const leader = await deployment.ready();
  // Any client renews its session now and then.
  const client = await Client.connect({ addresses: deployment.addresses, sessionTtlMs: 3_600_000 });
  const working: Promise<void>[] = [];
  const deploy = (name: string, version: number): (() => void) => {
    const stop = new AbortController();
    const flow = client.workflow(name, { version }, (run) =>
      run.id === 'held' ? Promise.reject(new TypeError('a bug')) : run.waitFor('go').then(() => version),
    );
    working.push(flow.work({ signal: stop.signal, onError: () => undefined }));
    return () => stop.abort();
  };
  const names = ['alive', 'stopped', 'killed'];
  const stops = names.map((name) => deploy(name, 2));
  deploy('unversioned', 0);
  deploy('unused', 2);
  for (const name of [...names, 'unversioned']) await client.workflow(name).start(null, { id: 'waiting' });
  await client.workflow('unversioned').start(null, { id: 'held' });
  await deployment.sleep(30_000);
  const before = leader.raft!.status().commitIndex;
  await deployment.sleep(150_000);
  entries = leader.raft!.status().commitIndex - before;
  reason = (await client.workflow('unversioned').get('held'))!.held?.reason;

  // A worker that is killed leaves the stored code as it was, and no entry.
  const killed = client.map('workflow:killed');
  const left = await killed.get(CODE_KEY);
  for (const stop of stops.slice(1)) stop();
  await deployment.sleep(25_000);
  await killed.put(CODE_KEY, left);
  for (const name of names) {
    deploy(name, 1);
    await client.workflow(name).send('waiting', 'go');
  }
  for (const ms of [10_000, 20_000]) {
    await deployment.sleep(ms);
    for (const name of names) {
      const { result, held } = (await client.workflow(name).get('waiting'))!;
      (results[name] ??= []).push(held === undefined ? result : 1);
    }
  }
  await client.close();
  await Promise.all(working);
});

t.match(reason, /a bug/);
t.equal(entries, 0, 'workers with waiting and held runs write nothing, with a version or without');
t.strictSame(
  results,
  { alive: [2, 2], stopped: [1, 1], killed: [undefined, 1] },
  'older code holds a run only when the newer workers have stopped, or have not answered',
);
