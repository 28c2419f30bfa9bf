import '../../support/test-switches.ts';
import { coreChaos, coreRepairChaos } from '../cores/core-chaos.ts';
import { stackChaos } from '../support/stack-chaos.ts';
import { ScenarioFailure, type ScenarioOptions } from '../../../lib/testing/scenario.ts';
import { importAll } from '../../support/import-all.ts';
import type { Pair } from '../pairs/pair-run.ts';
import { historyChaos } from '../support/history-chaos.ts';
import { fullDiskChaos, lossChaos, rotChaos } from '../support/disk-chaos.ts';
import { lockChaos } from '../support/lock-chaos.ts';
import { mapChaos } from '../support/map-chaos.ts';
import { queueScenario } from '../support/queue-scenario.ts';
import { timeScenario } from '../support/time-scenario.ts';
import { waitingScenario } from '../support/waiting-scenario.ts';

/** The pairs to run: those whose names contain these texts. */
export interface PairFilter {
  readonly workload?: string | undefined;
  readonly event?: string | undefined;
}

export interface KindOfRun {
  /** Seeds given to a worker at a time: about as much work of each kind. */
  readonly chunk: number;
  /** Whether a run can be repeated with only some of its faults. */
  readonly shrinks?: boolean;
  /** Runs a seed, and resolves to the virtual time that it took. */
  run(seed: number, options: ScenarioOptions & PairFilter): Promise<number>;
}

type Kinds = Readonly<Record<string, KindOfRun>>;

/** A file `test/…/x.soak.ts` adds its own. */
const added = (await importAll<{ kinds: Kinds }>('soak')).flatMap(({ kinds }) => Object.entries(kinds));

export const kinds: Kinds = {
  core: { chunk: 40, shrinks: true, run: async (seed, options) => coreChaos(seed, options).virtualMs },
  'core-repair': {
    chunk: 40,
    shrinks: true,
    run: async (seed, options) => coreRepairChaos(seed, options).virtualMs,
  },
  cluster: {
    chunk: 4,
    shrinks: true,
    run: async (seed, options) => (await stackChaos(seed, options)).virtualMs,
  },
  slow: {
    chunk: 4,
    shrinks: true,
    run: async (seed, options) => (await stackChaos(seed, { ...options, hasSlowCommands: true })).virtualMs,
  },
  histories: {
    chunk: 4,
    shrinks: true,
    run: async (seed, options) => (await historyChaos(seed, options)).virtualMs,
  },
  maps: { chunk: 4, run: async (seed, { trace }) => (await mapChaos(seed, trace)).simulatedMs },
  queues: { chunk: 4, run: async (seed, { trace }) => (await queueScenario(seed, trace)).simulatedMs },
  locks: { chunk: 4, run: async (seed, { trace }) => (await lockChaos(seed, trace)).simulatedMs },
  ...Object.fromEntries(added),
  time: { chunk: 2, run: async (seed, { trace }) => (await timeScenario(seed, trace)).simulatedMs },
  waits: {
    chunk: 4,
    shrinks: true,
    run: async (seed, options) => (await waitingScenario(seed, options)).virtualMs,
  },
  rot: { chunk: 2, run: rotChaos },
  'full-disk': { chunk: 1, run: fullDiskChaos },
  loss: { chunk: 2, run: lossChaos },
  pairs: {
    chunk: 4,
    async run(seed, options) {
      const pair = await pairOf(seed, options);
      const { runPair } = await import('../pairs/pair-run.ts');
      return runPair(pair, seed, { trace: options.trace });
    },
  },
};

/** Returns the pairs that a filter selects. They are loaded only when needed, because BullMQ and the server come with them. */
export async function pairsOf({ workload = '', event = '' }: PairFilter): Promise<Pair[]> {
  const all = await (await import('../pairs/all-pairs.ts')).allPairs();
  // A whole name selects nothing but itself, even if it is a part of another.
  const select = (pairs: Pair[], side: keyof Pair, text: string): Pair[] => {
    const exact = pairs.filter((pair) => pair[side].name === text);
    return exact.length > 0 ? exact : pairs.filter((pair) => pair[side].name.includes(text));
  };
  return select(select(all, 'workload', workload), 'event', event);
}

/** Consecutive seeds go through all selected pairs. */
export async function pairOf(seed: number, filter: PairFilter): Promise<Pair> {
  const pairs = await pairsOf(filter);
  return pairs[seed % pairs.length]!;
}

export interface Failure {
  readonly kind: string;
  readonly seed: number;
  readonly message: string;
  /** Faults that took place. */
  readonly faults: number;
}

export interface Chunk {
  readonly kind: string;
  readonly first: number;
  readonly count: number;
  readonly filter: PairFilter;
}

export interface ChunkResult extends Chunk {
  readonly virtualMs: number;
  readonly failures: readonly Failure[];
}

export async function runChunk(chunk: Chunk, onSeed: (seed: number) => void): Promise<ChunkResult> {
  const { kind, first, count, filter } = chunk;
  const failures: Failure[] = [];
  let virtualMs = 0;
  for (let seed = first; seed < first + count; seed++) {
    onSeed(seed);
    try {
      virtualMs += await kinds[kind]!.run(seed, filter);
    } catch (error) {
      const faults = error instanceof ScenarioFailure ? error.faults : 0;
      failures.push({ kind, seed, message: (error as Error).message, faults });
    }
  }
  return { ...chunk, virtualMs, failures };
}
