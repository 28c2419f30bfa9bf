import type { SpaceUse } from '../../../machine/abilities.ts';

/** What removes jobs, and what moves them or changes a field of a fixed size. */
const ADDS_NOTHING: ReadonlySet<string | null> = new Set([
  'addStagedFlow',
  'announce',
  'awaitChildren',
  'clean',
  'drain',
  'dropOldEvents',
  'evictJobs',
  'extendLocks',
  'freeDeduplicationId',
  'giveBack',
  'leaveParent',
  'limit',
  'obliterate',
  'pause',
  'promote',
  'remove',
  'removeScheduler',
  'removeUnprocessedChildren',
  'requeue',
  'rerun',
  'rescueStalled',
  'runStaged',
  'setDelay',
  'setPriority',
  'settleChildren',
  'take',
  'trimEvents',
  'trimLog',
]);
/** What sets a field of a job, and so adds little for each job if it is small, however often it is sent. */
const REPLACES: ReadonlySet<string | null> = new Set([
  'complete',
  'fail',
  'postpone',
  'retry',
  'setData',
  'setProgress',
]);
/** What a running job appends to, and what an app sends whenever it starts. */
const SUPPORTS: ReadonlySet<string | null> = new Set([
  'advanceScheduler',
  'configure',
  'log',
  'setScheduler',
  'stageUpdate',
]);

/** Up to this size, such a field is a mere step of the work that empties a queue. */
const SMALL_BYTES = 512;

/** Classifies the command with this name and size. */
export function spaceUseOf(name: string | null, bytes: number): SpaceUse {
  if (ADDS_NOTHING.has(name)) return 'frees';
  if (REPLACES.has(name)) return bytes <= SMALL_BYTES ? 'frees' : 'replaces';
  return SUPPORTS.has(name) ? 'supports' : 'adds';
}
