/**
 * `npm run bench -- thread`: what an embedded node and its program add to each other's event loop delay, and the rate of
 * jobs, with and without `thread: true`. Both clusters are up, and are measured in turn, in the process of the leader.
 */
import path from 'node:path';
import { Arguments } from '../../support/arguments.ts';
import { freePorts } from '../../../bin/bench/free-ports.ts';
import { median } from '../../support/report/medians.ts';
import { grouped, hardware, table } from '../../support/report/report.ts';
import { scratchDirectory } from '../../support/scratch-directory.ts';
import { until } from '../../support/until.ts';
import type { Delay } from './loop-delay.ts';
import type { Calls, Load } from './replica.ts';
import { ChildProgram } from '../../support/child-program.ts';

const USAGE = `
npm run bench -- thread [options]

  --loads=rest,paced,1,100,1000,elsewhere,compute
                  rest: no jobs; paced: 200 a second; a number: so many in flight; elsewhere: 1,000 in flight in
                  another replica; compute: one at a time, whose handler computes for 100 ms
  --secs=1        seconds measured
  --heat=4        seconds under load before all that
  --rounds=5      turns; the table shows medians
  --nodes=3       processes of each cluster
  --data=DIR      where the nodes' data goes
`;

const args = new Arguments(USAGE, {
  loads: 'rest,paced,1,100,1000,elsewhere,compute',
  secs: '1',
  heat: '4',
  rounds: '5',
  nodes: '3',
  data: '',
});
const NAMED: Readonly<Record<string, Load>> = {
  rest: {},
  paced: { ratePerS: 200 },
  elsewhere: { inFlight: 1000 },
  compute: { inFlight: 1, computeMs: 100 },
};

interface Sample {
  readonly perS: number;
  readonly program: Delay;
  readonly node: Delay;
}

type Replica = ChildProgram<Calls>;

const loads = args.list('loads');
for (const name of loads)
  if (!Object.hasOwn(NAMED, name) && !/^[1-9]\d*$/.test(name))
    throw new RangeError(`there is no load ${name}`);
const directory = scratchDirectory(args.text('data'));
const clusters = [await start(false), await start(true)];
const heatS = args.number('heat');
if (heatS > 0)
  for (const replicas of clusters)
    for (const name of ['1000', '1', '100', 'elsewhere']) await measure(replicas, name, heatS / 4);

const samples = loads.map(() => clusters.map((): Sample[] => []));
for (let round = 0; round < args.number('rounds', 1); round++)
  for (const [i, name] of loads.entries())
    for (const side of round % 2 === 0 ? [0, 1] : [1, 0])
      samples[i]![side]!.push(await measure(clusters[side]!, name, args.number('secs', 0.01)));
await Promise.all(clusters.flat().map((replica) => replica.call('close').then(() => replica.end())));

const rows = loads.flatMap((name, i) =>
  samples[i]!.map((rounds, side) => {
    const of = (get: (sample: Sample, round: number) => number): number => median(rounds.map(get));
    const ratio = of(({ perS }, round) => perS / samples[i]![0]![round]!.perS);
    const delays = (['program', 'node'] as const).flatMap((whose) =>
      (['p99', 'max'] as const).map((figure) => of((sample) => sample[whose][figure]).toFixed(1)),
    );
    const rate = grouped(Math.round(of(({ perS }) => perS)));
    return [
      name,
      String(side === 1),
      rate,
      side === 1 && Number.isFinite(ratio) ? ratio.toFixed(2) : '',
      ...delays,
    ];
  }),
);
const head = ['load', 'thread', 'jobs/s', 'ratio', "program's p99 ms", 'max', "node's p99 ms", 'max'];
process.stdout.write(`${table(head, rows, 2)}\n\n${hardware()}\n`);

async function start(thread: boolean): Promise<Replica[]> {
  const cluster = (await freePorts(args.number('nodes', 1))).map((port) => `127.0.0.1:${port}`);
  return Promise.all(
    cluster.map(async (_, i) => {
      const replica: Replica = new ChildProgram(new URL('replica.js', import.meta.url), {
        execArgv: ['--import', new URL('loop-delay.js', import.meta.url).href, ...process.execArgv],
      });
      const dataDir = path.join(directory, `${thread ? 'thread' : 'shared'}-${i + 1}`);
      await replica.call('start', { id: i + 1, cluster, dataDir, thread });
      return replica;
    }),
  );
}

async function measure(replicas: readonly Replica[], name: string, seconds: number): Promise<Sample> {
  const leads = (): Promise<boolean[]> => Promise.all(replicas.map((replica) => replica.call('leads')));
  const leader = await until(async () => replicas[(await leads()).indexOf(true)], 20_000, 'no leader');
  const worker = (name === 'elsewhere' && replicas.find((replica) => replica !== leader)) || leader;
  const [delays, perS] = await Promise.all([
    leader.call('delays', seconds),
    worker.call('work', NAMED[name] ?? { inFlight: Number(name) }, seconds),
  ]);
  return { ...delays, perS };
}
