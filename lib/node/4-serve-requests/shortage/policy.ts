import { Status } from '../../../../protocol/constants.ts';
import { spaceUseOf } from '../../../machine/lookups.ts';
import { IS_DISPOSABLE } from '../../../machine/abilities.ts';
import { ask, type Askable } from '../../../machine/router.ts';
import type { Reserve } from './reserve.ts';

/*
 * What may be written while memory, disks or a quota are full. Parts only classify a command (`SpaceUse`), and guards
 * only describe the shortage. Nothing here is replicated, so it can change without a level.
 *
 * | the command | up to 1 KiB | longer, if the margin is wide |
 * |---|---|---|
 * | `frees` | passes | passes |
 * | `offsets` | passes until the data has grown by twice the reserve | likewise |
 * | `replaces` | passes | draws on the reserve |
 * | `supports` | draws on the reserve | draws on the reserve |
 * | `adds` | is refused | is refused |
 * | is not classified | passes until its kind has added data | likewise |
 *
 * Before anything is full, a `CacheLimit` refuses cache writes, except short ones that add no data.
 */

/** Something that is full. */
export interface Shortage {
  readonly of: keyof typeof REMEDIES;
  /** For people: `the memory of node 2 is full`. */
  readonly what: string;
  /** How far it is from the point at which the node would fail. A quota has no such point. */
  readonly margin: 'wide' | 'narrow' | 'none';
  readonly reserve: Reserve;
  /** See `GrowthDetector`. */
  readonly admitsUnclassified: (bytes: Uint8Array, start: number, end: number) => boolean;
}

/** The resource that caches are about to exhaust, or have exhausted, their share of. */
export interface CacheLimit extends Pick<Shortage, 'of' | 'what'> {
  /** Cache writes are admitted while all writes in flight fit into this. */
  readonly roomBytes: number;
}

/** A write frame, as far as the policy looks at it. */
export interface Write {
  readonly bytes: Uint8Array;
  /** Where the machine's command begins; −1 if the frame has none, as when it opens a session. */
  readonly start: number;
  readonly end: number;
  /**
   * Whether the write claims to give back a value that a server took for a caller who then left. That server
   * has the only copy.
   */
  readonly isGiveBack: boolean;
  /** The size of the writes before it that have been admitted, and not applied yet. */
  readonly inFlightBytes: number;
}

/** A refusal during a shortage. The command has certainly not been applied. */
export interface ShortageRefusal {
  readonly status: Status;
  readonly code: 'MEMORY_FULL' | 'DISK_FULL';
  readonly message: string;
}

/** A longer command brings data along, such as the result of a job. */
const SHORT_BYTES = 1024;

const REASONS = {
  addsData: 'so commands that add data are refused, while those that remove data are accepted',
  addedData:
    'and commands of this kind are refused because they have added data before, while other commands are accepted',
  noReserve: 'and the reserve for results, logs and settings is used up',
  narrowMargin: 'and the remaining space is reserved for short commands that remove data',
  cacheWrite: 'so cache writes are refused, and the remaining space is kept for other data',
  noMargin: 'so all commands are refused',
};
type Reason = keyof typeof REASONS;

const REMEDIES = {
  memory: 'remove data, or give all nodes more memory',
  disk: 'remove data, or free space on the disks',
  quota: 'remove data, or raise maxBytes in the --auth file',
};

/** Returns why a write is refused during a shortage; null if it passes. */
export function judge(shortage: Shortage, machine: Askable, write: Write): ShortageRefusal | null {
  const reason = reasonToRefuse(shortage, machine, write);
  return reason === null ? null : refusalFor(shortage, reason);
}

/** Returns why a write is refused to keep space for data other than caches; null if it passes. */
export function judgeCacheWrite(limit: CacheLimit, machine: Askable, write: Write): ShortageRefusal | null {
  const { bytes, start, end, inFlightBytes } = write;
  if (start < 0 || inFlightBytes + end - start <= limit.roomBytes) return null;
  const cause = ask(machine, IS_DISPOSABLE, bytes, start, end);
  if (typeof cause !== 'string') return null;
  if (end - start <= SHORT_BYTES && spaceUseOf(machine, bytes, start, end) !== 'adds') return null;
  const refusal = refusalFor(limit, 'cacheWrite');
  return { ...refusal, message: `${refusal.message}. ${cause}` };
}

function reasonToRefuse(shortage: Shortage, machine: Askable, write: Write): Reason | null {
  const { margin, reserve } = shortage;
  const { bytes, start, end, inFlightBytes } = write;
  if (margin === 'none') return 'noMargin';
  if (start < 0) return null;
  if (write.isGiveBack && reserve.takeOnTrust(end - start)) return null;

  const use = spaceUseOf(machine, bytes, start, end);
  if (use === 'adds') return 'addsData';
  const isShort = end - start <= SHORT_BYTES;
  // On a disk, every command takes space in the log. If a busy counter used it up, nothing could be removed any more.
  const isCheap = isShort && (shortage.of !== 'disk' || use === 'frees' || use === 'offsets' || use === null);
  if (margin === 'narrow' && !isCheap) return 'narrowMargin';
  if (use === null) return shortage.admitsUnclassified(bytes, start, end) ? null : unclassified(shortage);
  if (use === 'offsets') return reserve.isOverdrawn ? 'noReserve' : null;
  if (use === 'frees' || (use === 'replaces' && isShort)) return null;
  return reserve.covers(inFlightBytes + end - start) ? null : 'noReserve';
}

/** Returns the reason for refusing an unclassified command. A quota never runs such commands on trial. */
function unclassified({ of }: Shortage): Reason {
  return of === 'quota' ? 'addsData' : 'addedData';
}

/** Words a refusal: what is full, why that concerns this write, and the step that helps. */
export function refusalFor({ of, what }: Pick<Shortage, 'of' | 'what'>, reason: Reason): ShortageRefusal {
  const remedy = reason === 'noMargin' ? 'free space on the disks' : REMEDIES[of];
  return {
    // Every shortage uses the status `diskFull`, because clients treat an unknown status as an unknown
    // outcome.
    status: Status.diskFull,
    code: of === 'disk' ? 'DISK_FULL' : 'MEMORY_FULL',
    message: `${what}, ${REASONS[reason]}: ${remedy}`,
  };
}
