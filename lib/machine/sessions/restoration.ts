import { ORDER_LEVEL, PAUSE_NOTES_LEVEL } from '../engine-levels.ts';
import { covers, engineLevelIn } from '../features.ts';

/*
 * A cluster that is restored or recovered has lost the end of its history, but other systems remember the job ids, revisions
 * and fencing tokens of that time. So its numbers skip ahead. How far follows from the clock, and not from the backup,
 * because the same backup may be restored twice. The log of such a cluster has an entry without commands with the body
 * `| 2 u8 | flags u8 |`. It takes effect at the next leader's first entry, which is the first to have the present time.
 */

/** The flags of a restoration. */
export const Restoration = {
  skipsIds: 1,
  pauses: 2,
  /**
   * Commands are missing, so later ones may have other results than they had. This takes effect at once, and holds until the next
   * leader's first entry. It is set by an entry that stands in for lost ones, and by each refusal for lost data.
   */
  afterLoss: 4,
  /**
   * The state has this flag from an entry that stands in for lost ones to the end of the recovered log, which may have several
   * leaders. The entry at that end has it, too, so that there is one even if ids are reused.
   */
  lostEntries: 8,
  /**
   * With `pauses`, for data whose levels have no pauses, or no place for their notes: the queues are paused once the next leader has
   * raised the levels, which it does before it accepts a command.
   */
  afterUpgrade: 16,
} as const;

/**
 * Whether queues cannot be paused with notes until the first leader has raised these levels. Replicas apply this, so it must never
 * change. Below `ORDER_LEVEL`, the maps may exist and only be inactive.
 */
export function pausesNeedUpgrade(features: readonly string[] = []): boolean {
  if (!features.includes('queue') && !features.includes('bullmq')) return false;
  return (
    (features.includes('queue') && !covers(features, 'queue.level:3')) ||
    engineLevelIn(features) < (features.includes('map') ? PAUSE_NOTES_LEVEL : ORDER_LEVEL)
  );
}

const MARK = 2;

export function encodeRestoration(flags: number): Uint8Array {
  return Uint8Array.of(MARK, flags);
}

/** Returns the flags in the body of an entry without commands; 0 if it is no restoration. */
export function restorationIn(bytes: Uint8Array, start: number, end: number): number {
  return end - start === 2 && bytes[start] === MARK ? bytes[start + 1]! : 0;
}

/** What the replicated state remembers of restorations. */
export interface Restored {
  /** See `MachineContext`. */
  readonly idFloor: number;
  readonly restoredRevision: number;
  /** The flags of a restoration that has yet to take effect. */
  readonly pending: number;
}

export const NEVER_RESTORED: Restored = { idFloor: 0, restoredRevision: 0, pending: 0 };

// These affect results, so they must never change. Job ids must stay below 2^47, and revisions below 2^53.
const EPOCH_MS = Date.UTC(2026, 0, 1);
const MOST_MS = 1.3e12;
const IDS_PER_MS = 100;
const REVISIONS_PER_MS = 4000;
/**
 * The minimum offset, for a clock that is set too early: beyond all numbers that a cluster can have counted
 * from 1.
 */
const LEAST_MS = 1e10;
/** The minimum step beyond the numbers of an earlier restoration. */
const STEP_MS = 10_000;

/** Returns where the numbers of a cluster continue that is restored at `timeMs`. */
export function skippedAhead(
  idFloor: number,
  revision: number,
  timeMs: number,
): { idFloor: number; revision: number } {
  const sinceMs = Math.min(Math.max(Math.floor(timeMs - EPOCH_MS), LEAST_MS), MOST_MS);
  return {
    idFloor: Math.max(sinceMs * IDS_PER_MS, idFloor + STEP_MS * IDS_PER_MS),
    revision: Math.max(sinceMs * REVISIONS_PER_MS, revision + STEP_MS * REVISIONS_PER_MS),
  };
}

/** How far the clock of a restored cluster may have been ahead of the cluster that imports its data. It must never change. */
const IMPORT_SKEW_MS = 60_000;

/** Returns how far an import may advance the numbers at `timeMs`. So no client can exhaust them, and a later restoration skips them. */
export function importLimits(timeMs: number): { id: number; revision: number } {
  const { idFloor, revision } = skippedAhead(0, 0, timeMs);
  return {
    id: idFloor + IMPORT_SKEW_MS * IDS_PER_MS,
    revision: revision + IMPORT_SKEW_MS * REVISIONS_PER_MS,
  };
}
