// The time that docs/replicas.md and the example manifests give a replica to close.
import { AWAITED_MS } from '../../lib/client/shutdown.ts';
import { LONGEST_STAY_MS } from '../../lib/node/6-maintenance/stay-for-workers.ts';
import { LEAVE_LIMIT } from '../../lib/node/optional/replicas/steering.ts';
import { defaultLimits } from '../../lib/server/limits.ts';
import { SimulatedCluster } from '../support/cluster/simulated-cluster.ts';
import t from '../support/tap.ts';
import { readDocument } from './support/fences.ts';
import { INTERNALS } from '../../lib/node/8-api/requests/internals.ts';

const page = readDocument('docs/replicas.md');
const section = page.slice(page.indexOf('## Stop a replica'), page.indexOf('## Where they run'));
const msOf = (pattern: RegExp, text = section): number => 1000 * Number(pattern.exec(text)?.[1]);
const allowedMs = msOf(/supervisor wait (\d+) s/);
const stepsMs = [...section.matchAll(/\| (\d+) s \|$/gm)].map(([, seconds]) => 1000 * Number(seconds));

const ELECTION_TIMEOUT_MS = 1000;
/** The waits of `Driver.#shutDown` besides the vote's: files 2.25, news 0.25, leaders 5, answers 5, and a heartbeat. */
const OTHER_TIMEOUTS = 13;

t.test('the manual allows for each step of the longest close', async (t) => {
  const [workersMs, serverMs, leaveMs] = stepsMs as [number, number, number];
  t.equal(workersMs, LONGEST_STAY_MS);
  t.equal(msOf(/awaited for (\d+) s/), AWAITED_MS);
  t.equal(serverMs, 2 * defaultLimits.commandTimeoutMs, 'to start a command, and to complete it');
  t.ok(leaveMs >= (LEAVE_LIMIT + OTHER_TIMEOUTS) * ELECTION_TIMEOUT_MS);
  t.ok(allowedMs >= workersMs + serverMs + leaveMs + 20_000, 'with time for a snapshot');
});

t.test('the manifests wait as long as the manual says', async (t) => {
  for (const [file, pattern] of [
    ['examples/replicas/compose.yaml', /stop_grace_period: (\d+)s/],
    ['examples/replicas/deployment.yaml', /terminationGracePeriodSeconds: (\d+)/],
    ['examples/replicas/statefulset.yaml', /terminationGracePeriodSeconds: (\d+)/],
    ['examples/web-app/ecosystem.config.cjs', /kill_timeout: (\d+)_000/],
    ['docs/tools.md', /`kill_timeout`.*\[(\d+) s\]/],
  ] as const)
    t.equal(msOf(pattern, readDocument(file)), allowedMs, file);
});

t.test('an idle leader closes in that time beside a worker that never finishes', async (t) => {
  const cluster = new SimulatedCluster({
    options: { electionTimeoutMs: ELECTION_TIMEOUT_MS, heartbeatMs: 100 },
    callLimitMs: allowedMs,
  });
  const idle = await cluster.untilLeader();
  const busy = cluster.followers[0]!;
  // This is how a stopped worker reports to its node. A real one would run on real timers.
  busy.run(() => busy.raft![INTERNALS].closeHooks.note({}, 'finishing'));
  await cluster.run(1000);

  const startMs = cluster.nowMs;
  await cluster.settle(cluster.callAt(idle, (raft) => raft.close()));
  const closeMs = cluster.nowMs - startMs;
  t.ok(closeMs >= stepsMs[0]! && closeMs <= stepsMs[0]! + stepsMs[2]!, `${closeMs} virtual ms`);
});
