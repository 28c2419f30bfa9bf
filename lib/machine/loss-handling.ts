import type { LostRange } from '../bytes/keyed/discard.ts';
import type { Place } from '../bytes/paging/pool-content.ts';

/**
 * Lets a part park lost values, so that they do not block others. Nothing is removed, so a copy can still
 * restore them.
 */
export interface Parking {
  /** Whether the value with this key in this map of the store blocks others. It may throw for a bad page. */
  isInTheWay(map: number, key: Uint8Array): boolean;
  /** Returns up to `most` parked keys. */
  keys(most: number): Uint8Array[];
  /** Reads all that belongs to one of these keys, and so throws for a bad page. */
  read(key: Uint8Array): void;
  /**
   * Parks these keys, or restores them if `isBack` is set. It reads no long value, and skips keys that have
   * moved since.
   */
  move(keys: readonly Uint8Array[], isBack: boolean, nowMs: number): void;
}

/** What a part does about pages that no node can read: its ability `LOSS`. No member uses `this`. */
export interface LossHandling {
  /**
   * For what `PREFETCH` does not cover: reads what the command would certainly read, and so throws if that is lost. It
   * must not change anything. The bytes may be anything.
   *
   * For a command that is not in the log yet, `damage` has the places of this part that no member has supplied. Then it also
   * reads those that commands in flight may bring within reach.
   */
  readonly reads?: (bytes: Uint8Array, start: number, end: number, damage?: readonly Place[]) => void;

  /**
   * For a part whose commands may take a job besides their other work: whether this one takes any. If damage is in
   * the way, its client is told at once, and sends the rest again.
   */
  readonly takesJob?: (bytes: Uint8Array, start: number, end: number) => boolean;

  /** Whether it can do without the long values of this map (`MachineContext.skipsLostValues`). */
  readonly skipsValues?: (owner: number) => boolean;

  /** Whether its maps may have other keys than those of a replica in the same state. No repair can copy them then. */
  readonly keysDiffer?: () => boolean;

  /**
   * Gives up these keys of its store with `KeyedStore.discard`, and removes what refers to them. Returns why it
   * cannot, and then changes nothing; null if it can. Without a `revision`, it only says that.
   */
  readonly discard?: (ranges: readonly LostRange[], revision: number | null) => string | null;

  /**
   * Whether a discard also gives up the keys of lost values, because its own commands read a value before they
   * remove it. Where a client can overwrite one, a discard that comes a moment later would remove the new value.
   */
  readonly discardsValues?: boolean;

  /** Tells the operator what else a discard of `all` does about `range`; null if nothing. It must not change anything. */
  readonly effectOfDiscard?: (range: LostRange, all: readonly LostRange[]) => string | null;

  /**
   * Names a range of keys of its store, or the value with its first key, as users know them; null if they have no
   * such name. It must not change anything.
   */
  readonly nameKeys?: (range: LostRange, isValue: boolean) => string | null;

  /** Offered by a part in which a lost value would hold up others. */
  readonly parking?: () => Parking;

  /**
   * Returns how many ids of `CountedIds.skip` a command takes; `Infinity` if that depends on the state. It reads no
   * data, and affects results.
   */
  readonly newIds?: (bytes: Uint8Array, start: number, end: number) => number;
}
