import { lockChaos } from '../support/lock-chaos.ts';
import { mapChaos } from '../support/map-chaos.ts';
import { mergedChaos } from '../support/merged-chaos.ts';
import { queueStory } from '../support/queue-story.ts';
import { timeStory } from '../support/time-story.ts';
import { waitingStory } from '../support/waiting-story.ts';
import { coreChaos } from '../../../lib/testing/cores/core-chaos.ts';
import { stackChaos } from '../../../lib/testing/cluster/stack-chaos.ts';
import { StoryFailure, type StoryOptions } from '../../../lib/testing/story.ts';

export const kinds = ['core', 'cluster', 'maps', 'queues', 'locks', 'merged', 'time', 'waits'] as const;
export type Kind = (typeof kinds)[number];

/** Seeds given to a worker at a time: about as much work of either kind. */
export const CHUNK: Readonly<Record<Kind, number>> = {
  core: 40,
  cluster: 4,
  maps: 4,
  queues: 4,
  locks: 4,
  merged: 4,
  time: 2,
  waits: 4,
};

/** Kinds whose stories can be told with some of their faults only. */
export const shrinkable: ReadonlySet<Kind> = new Set(['core', 'cluster', 'waits']);

export interface Failure {
  readonly kind: Kind;
  readonly seed: number;
  readonly message: string;
  /** Faults that took place. */
  readonly faults: number;
}

export interface Chunk {
  readonly kind: Kind;
  readonly first: number;
  readonly count: number;
}

export interface ChunkResult extends Chunk {
  readonly virtualMs: number;
  readonly failures: readonly Failure[];
}

/** Tells the story of a seed; returns how long it took by its own clocks. */
export async function tell(kind: Kind, seed: number, options: StoryOptions = {}): Promise<number> {
  const { trace } = options;
  switch (kind) {
    case 'core':
      return coreChaos(seed, options).virtualMs;
    case 'cluster':
      return (await stackChaos(seed, options)).virtualMs;
    case 'maps':
      return (await mapChaos(seed, trace)).simulatedMs;
    case 'queues':
      return (await queueStory(seed, trace)).simulatedMs;
    case 'locks':
      return (await lockChaos(seed, trace)).simulatedMs;
    case 'merged':
      return (await mergedChaos(seed, trace)).simulatedMs;
    case 'waits':
      return (await waitingStory(seed, options)).virtualMs;
    case 'time':
      return (await timeStory(seed, trace)).simulatedMs;
  }
}

export async function tellChunk({ kind, first, count }: Chunk): Promise<ChunkResult> {
  const failures: Failure[] = [];
  let virtualMs = 0;
  for (let seed = first; seed < first + count; seed++) {
    try {
      virtualMs += await tell(kind, seed);
    } catch (error) {
      const faults = error instanceof StoryFailure ? error.faults : 0;
      failures.push({ kind, seed, message: (error as Error).message, faults });
    }
  }
  return { kind, first, count, virtualMs, failures };
}
