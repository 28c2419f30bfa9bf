/** One fault on a new cluster, in namespaces of its own. Prints its measurements as JSON. */
import { randomBytes } from 'node:crypto';
import { mkdtempSync } from 'node:fs';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { setTimeout as delay } from 'node:timers/promises';
import { PeerProcess } from '../peers/peer-process.ts';
import { median } from '../support/report/medians.ts';
import { until } from '../support/until.ts';
import { FAULTS } from './faults.ts';
import { createHosts, DATA_DIRECTORY, HOSTS, onHost } from './hosts.ts';
import { type Store, SYSTEMS } from './systems.ts';

export interface Trial {
  readonly system: string;
  readonly fault: string;
  readonly warmMs: number;
  readonly faultMs: number;
}

export interface Measurement {
  readonly fault: string;
  readonly client: string;
  /** The longest time without an acknowledged write while the fault lasted. */
  readonly gapMs: number;
  /** False if that gap had not ended when the fault did. */
  readonly hasResumed: boolean;
  /** Of the writes that began during the fault; null if half of them failed. */
  readonly p50Ms: number | null;
  readonly verified: number;
  /** The longest delay of this process's timers. */
  readonly lagMs: number;
}

interface Write {
  readonly value: string;
  readonly startMs: number;
  /** Infinity if it failed. */
  readonly ackMs: number;
}

const EVERY_MS = 50;
const GIVE_UP_MS = 60_000;

const trial = JSON.parse(process.argv[2]!) as Trial;
const system = SYSTEMS[trial.system]!;
const fault = FAULTS[trial.fault]!;

createHosts();
// Linux may schedule the processes of one session as a group, which would make the hosts stall together.
const nodes = HOSTS.map(
  (host) =>
    new PeerProcess(
      'ip',
      onHost(host, ['setsid', ...system.command(host)]),
      mkdtempSync(`${DATA_DIRECTORY}/node-`),
    ),
);
const awaitLeader = (): Promise<number> =>
  until(findLeader, GIVE_UP_MS, `${trial.system} has no leader`, 200);
let leader = await awaitLeader();
const followers = [0, 1].map((skipped) => (): number => ((leader + skipped) % HOSTS.length) + 1);
const columns = Object.entries(await system.clients(followers)).map(([client, stores]) => ({
  client,
  loads: stores.map((store) => ({ store, stop: startLoad(store) })),
}));
await until(warmUp, GIVE_UP_MS, 'the leader keeps changing without a fault: the machine is too busy');

const heal = fault.start({
  leader,
  follower: followers[0]!(),
  leaderPid: nodes[leader - 1]!.pid,
  syncCalls: system.syncCalls,
});
const lag = monitorEventLoopDelay();
lag.enable();
const beganMs = performance.now();
await delay(trial.faultMs);
const endedMs = performance.now();
lag.disable();
heal();

const measurements = await Promise.all(
  columns.map(async ({ client, loads }): Promise<Measurement> => {
    const writes = await Promise.all(loads.map(({ stop }) => stop()));
    const counts = await Promise.all(loads.map(({ store }, i) => verify(store, writes[i]!)));
    return {
      fault: trial.fault,
      client,
      ...writes.map(timesOf).reduce((a, b) => (b.gapMs > a.gapMs ? b : a)),
      verified: counts.reduce((a, b) => a + b),
      lagMs: lag.max / 1e6,
    };
  }),
);
process.stdout.write(JSON.stringify(measurements), () => process.exit(0));

/** Resolves to undefined if the leader has changed meanwhile. */
async function warmUp(): Promise<true | undefined> {
  const before = leader;
  await delay(trial.warmMs);
  leader = await awaitLeader();
  return leader === before || undefined;
}

/** Resolves to undefined until all nodes respond and one leads. */
async function findLeader(): Promise<number | undefined> {
  const leads = await Promise.all(HOSTS.map((host) => system.leads(host))).catch((): boolean[] => []);
  return HOSTS[leads.indexOf(true)];
}

/** Writes on a fixed schedule. The returned function stops that, and waits for the last writes. */
function startLoad(store: Store): () => Promise<Write[]> {
  const writes: Promise<Write>[] = [];
  const timer = setInterval(() => {
    // Random, so that compression cannot shrink it below a packet.
    const value = randomBytes(0.75 * (fault.valueBytes ?? 100)).toString('base64');
    const startMs = performance.now();
    const acked = store.write(value).then(
      () => performance.now(),
      () => Infinity,
    );
    writes.push(acked.then((ackMs) => ({ value, startMs, ackMs })));
  }, EVERY_MS);
  return () => {
    clearInterval(timer);
    return Promise.all(writes);
  };
}

function timesOf(writes: readonly Write[]): Pick<Measurement, 'gapMs' | 'hasResumed' | 'p50Ms'> {
  const acks = writes
    .map(({ ackMs }) => ackMs)
    .filter((ms) => ms > beganMs && ms < endedMs)
    .sort((a, b) => a - b);
  const gaps = [...acks, endedMs].map((ms, i) => ms - (acks[i - 1] ?? beganMs));
  const gapMs = Math.max(...gaps);
  const p50Ms = median(
    writes.filter(({ startMs }) => startMs >= beganMs).map(({ startMs, ackMs }) => ackMs - startMs),
  );
  return { gapMs, hasResumed: gapMs !== gaps.at(-1), p50Ms: Number.isFinite(p50Ms) ? p50Ms : null };
}

/** Throws unless every acknowledged value is stored, and none twice. Returns their number. */
async function verify(store: Store, writes: readonly Write[]): Promise<number> {
  const stored = await until(
    () => store.readAll().catch(() => undefined),
    GIVE_UP_MS,
    `${trial.system} did not recover`,
  );
  const distinct = new Set(stored);
  const acknowledged = writes.filter(({ ackMs }) => ackMs !== Infinity);
  const lost = acknowledged.filter(({ value }) => !distinct.has(value)).length;
  if (lost > 0 || distinct.size < stored.length)
    throw new Error(`${trial.system} lost ${lost} values, and stored ${stored.length - distinct.size} twice`);
  return acknowledged.length;
}
