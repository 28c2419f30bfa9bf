import type { DataCopy } from '../operations/data-copy.ts';

/** What `cordwood restore` can copy into a running cluster, by the name of its option. Locks belong to their holders. */
export const COPY_IMPORTS: Readonly<Record<string, () => Promise<{ copy: DataCopy }>>> = {
  map: () => import('../data/maps/copy.ts'),
  stack: () => import('../data/stacks/copy.ts'),
  counter: () => import('../data/counters/copy.ts'),
  queue: () => import('../data/queues/copy.ts'),
  bullmq: () => import('../extensions/bullmq/copy.ts'),
};

/** Returns what a decision in the configuration has dropped; null if it has dropped nothing. */
export type DroppedBy = (decision: Uint8Array) => string | null;

/** The data types that delete through such decisions, and not through commands. */
export const DECISION_IMPORTS: readonly (() => Promise<{ droppedBy: DroppedBy }>)[] = [
  // `cordwood inspect` lists their drops.
  () => import('../data/crdts/state/index.ts'),
];

/** The options of `cordwood restore` that choose a part. A workflow is a map and two queues. */
export const PART_OPTIONS: readonly string[] = [...Object.keys(COPY_IMPORTS), 'workflow'];
