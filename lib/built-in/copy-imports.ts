import type { DataCopy } from '../operations/data-copy.ts';

/** What `cordwood restore` can copy into a running cluster, by the name of its option. Locks belong to their holders. */
export const COPY_IMPORTS: Readonly<Record<string, () => Promise<{ copy: DataCopy }>>> = {
  map: () => import('../data/maps/copy.ts'),
  stack: () => import('../data/stacks/copy.ts'),
  counter: () => import('../data/counters/copy.ts'),
  queue: () => import('../data/queues/copy.ts'),
  bullmq: () => import('../data/bullmq/copy.ts'),
};

/** The options of `cordwood restore` that choose a part. A workflow is a map and two queues. */
export const PART_OPTIONS: readonly string[] = [...Object.keys(COPY_IMPORTS), 'workflow'];
