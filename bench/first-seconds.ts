/**
 * `npm run bench -- first-seconds`: pushes and pops on nodes whose code V8 has not compiled yet, beside warm nodes and a
 * replicated Redis or Valkey. All other comparisons warm their systems up first.
 */
import { rmSync } from 'node:fs';
import path from 'node:path';
import { Client } from '../lib/client.ts';
import { type Contestant, present } from './peers/contestant.ts';
import { startIoredis } from './peers/stores/ioredis.ts';
import { Arguments } from './support/arguments.ts';
import { Cluster } from './support/cluster.ts';
import { Loaders } from './support/load/loaders.ts';
import { measure, type Point, type PointSpec } from './support/load/measure.ts';
import { DiskCounters } from './support/probes/disk-counters.ts';
import { Progress } from './support/report/progress.ts';
import { fixed, grouped, hardware, spread, table } from './support/report/report.ts';
import { scratchDirectory } from './support/scratch-directory.ts';

const WINDOW_S = 10;
const HEAT_S = 20;
const ROUNDS = 5;
/** The peer's load runs this long before its warm window, as in `peers`. */
const RESUME_S = 1;

const USAGE = `
npm run bench -- first-seconds [options]

  --conc=1             calls in flight; each number of a list gets clusters of its own
  --rounds=${ROUNDS}           new clusters of three nodes; fewer make the run a smoke test
  --secs=${WINDOW_S}            seconds of a measured window; fewer make the run a smoke test
  --heat=${HEAT_S}            seconds of load between a cluster's first window and its warm one; fewer make the run a smoke test
  --data=DIR           where all data goes

A run with the defaults takes a little over six minutes, and as long again for each further number of --conc.
`;

const PHASES = ['new cluster', 'warm', 'new leader'] as const;
type Windows = Readonly<Record<(typeof PHASES)[number], Point>>;

interface Round {
  readonly ours: Windows;
  /** Null if the peer is not installed. */
  readonly peer: Windows | null;
}

const args = new Arguments(USAGE, {
  conc: '1',
  rounds: String(ROUNDS),
  secs: String(WINDOW_S),
  heat: String(HEAT_S),
  data: '',
});
const loads = args.numbers('conc', 1);
const roundCount = args.number('rounds', 1);
const windowS = args.number('secs', 0.01);
const heatS = args.number('heat');

const directory = scratchDirectory(args.text('data'));
const disk = new DiskCounters(directory);
const progress = new Progress(loads.length * roundCount * (5 * windowS + heatS + RESUME_S));
/** The peer's settings, for the reader; null once it has turned out not to be installed. */
let peerTerms: string | null = '';
const rows: string[][] = [];
try {
  for (const outstanding of loads) {
    const rounds: Round[] = [];
    while (rounds.length < roundCount) rounds.push(await measureRound(outstanding));
    rows.push(...rowsOf(outstanding, rounds));
  }
} finally {
  progress.end();
}
process.stdout.write(report());

/**
 * The peer's windows come before and after those of the cluster. In between, they would give the nodes a rest, in which V8
 * discards compiled code.
 */
async function measureRound(outstanding: number): Promise<Round> {
  const spec: PointSpec = {
    operation: 'mixed',
    outstanding,
    connections: 1,
    valueBytes: 64,
    ratePerS: 0,
    warmS: 0,
    measureS: windowS,
  };
  const place = path.join(directory, 'round');
  const peer = await startPeer(path.join(place, 'peer'));
  try {
    const first = peer && (await measurePeer(peer, 'new', spec));
    const ours = await measureCluster(path.join(place, 'cordwood'), spec);
    const warm = peer && (await measurePeer(peer, 'warm', { ...spec, warmS: RESUME_S }));
    // The peer has no automatic failover, so a new leader is compared with its warm primary.
    return { ours, peer: first && warm && { 'new cluster': first, warm, 'new leader': warm } };
  } finally {
    await peer?.stop();
    rmSync(place, { recursive: true, force: true, maxRetries: 3 });
  }
}

async function startPeer(place: string): Promise<Contestant | null> {
  if (peerTerms === null) return null;
  const peer = present(await startIoredis(place, true, true));
  peerTerms = peer && `${peer.name}: ${peer.terms}`;
  return peer;
}

async function measurePeer(peer: Contestant, phase: string, spec: PointSpec): Promise<Point> {
  await disk.settled();
  return runWindow(`${peer.name}, ${phase}`, spec, async () => (await peer.measure(spec))!);
}

/** The client is new, too, like the peer's. It stays the same when the leader changes. */
async function measureCluster(place: string, spec: PointSpec): Promise<Windows> {
  // Not after the start: what a new node still writes to its disk is part of its first seconds.
  await disk.settled();
  await using cluster = await Cluster.start({ nodes: 3, directory: place });
  await using loaders = new Loaders(1, [], true);
  let leader = await cluster.leader();
  const measurePhase = (phase: keyof Windows, own: PointSpec): Promise<Point> =>
    runWindow(`cordwood, ${phase}`, own, async () => {
      const point = await measure(cluster, loaders, disk, 'bench', own);
      if ((await cluster.leader()) === leader) return point;
      return { ...point, faults: [...point.faults, `node ${leader.id} no longer leads`] };
    });
  const first = await measurePhase('new cluster', spec);
  const warm = await measurePhase('warm', { ...spec, warmS: heatS });
  leader = cluster.node(await transferLeadership(cluster));
  return { 'new cluster': first, warm, 'new leader': await measurePhase('new leader', spec) };
}

/** Resolves to the ID of the new leader, which the old one chooses, as it does before a restart. */
async function transferLeadership(cluster: Cluster): Promise<number> {
  await using client = await Client.connect({ addresses: cluster.addresses });
  return await client.admin.transferLeadershipTo();
}

async function runWindow(name: string, spec: PointSpec, run: () => Promise<Point>): Promise<Point> {
  progress.step(`${name}, ${spec.outstanding} in flight`, spec.warmS + spec.measureS);
  const point = await run();
  for (const fault of point.faults) {
    progress.say(`${name}: ${fault}`);
    process.exitCode = 1;
  }
  return point;
}

/** A ratio compares the windows of one round, so that a change in the speed of the machine affects both of its sides. */
function rowsOf(outstanding: number, rounds: readonly Round[]): string[][] {
  return PHASES.map((phase) => {
    const rates = rounds.map(({ ours }) => ours[phase].ops_per_s);
    const p99sMs = rounds.map(({ ours }) => ours[phase].p99_ms);
    const own = [phase, grouped(outstanding), spread(rates), spread(p99sMs, fixed(2))];
    const peerRates = rounds.flatMap(({ peer }) => peer?.[phase].ops_per_s ?? []);
    if (peerRates.length === 0) return [...own, '-', '-', '-'];
    const ratios = rates.map((rate, round) => rate / peerRates[round]!);
    const won = ratios.filter((ratio) => ratio > 1).length;
    return [...own, spread(peerRates), spread(ratios, fixed(2)), `${won} of ${rounds.length}`];
  });
}

function report(): string {
  const head = ['', 'in flight', 'cordwood ops/s', 'p99 ms', 'ioredis+wait ops/s', 'ratio', 'rounds won'];
  const isSmokeTest = roundCount < ROUNDS || windowS < WINDOW_S || heatS < HEAT_S;
  const lines = [
    `Pushes and pops of 64 bytes, in windows of ${windowS} s`,
    '',
    table(head, rows),
    '',
    'new cluster: the first calls to new servers, from a new client process',
    `warm: cordwood after ${windowS + heatS} s of this load, and its peer after its first window`,
    'new leader: the first calls after a transfer of leadership in the warm cluster, beside the warm peer',
    ...(peerTerms === null ? [] : [peerTerms]),
    '',
    isSmokeTest
      ? `SMOKE TEST: do not publish these figures. They need at least --rounds=${ROUNDS} --secs=${WINDOW_S} --heat=${HEAT_S}.`
      : `Medians and ranges of ${roundCount} rounds, each with new servers and clients.`,
    hardware(),
  ];
  return `${lines.join('\n')}\n`;
}
