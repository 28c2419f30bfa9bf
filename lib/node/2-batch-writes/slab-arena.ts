import { Lane } from '../../../protocol/constants.ts';
import { overwriteInTests } from '../../../protocol/spare-buffers.ts';
import type { NodeId } from '../../core/types.ts';
import type { Transport } from '../../transport/transport.ts';

/** How far the connections to other nodes have got with the bytes that they were given. */
export type SendProgress = Pick<Transport, 'queuedBytes' | 'totalBytes'>;

/**
 * A block of shared memory for records, one after the other. It is shared so that the log thread can write the same
 * bytes that go to the followers.
 */
export class ArenaSlab {
  readonly bytes: Buffer;
  /** Bytes handed out so far. */
  used = 0;
  /** Number of records in the slab that are still needed. */
  live = 0;
  /** No more records will be laid out in the slab. */
  sealed = false;
  /** The slab has been in the pool since `trim` was last called. */
  isIdle = false;
  /**
   * For each node that was sent records of this slab, the `totalBytes` of its data lane after the last of them.
   * `EntryCache.send` maintains it.
   */
  readonly sentUntil: Map<NodeId, number> = new Map();

  constructor(sizeBytes: number) {
    this.bytes = Buffer.from(new SharedArrayBuffer(sizeBytes));
  }
}

/**
 * Number of usual slabs that are kept even if they are not needed for long: new memory costs a page fault for every few KiB.
 */
const KEPT = 8;

/** A released slab, and what may still read from it. */
interface Released {
  readonly slab: ArenaSlab;
  /** The last write to the log that may read from the slab. */
  readonly ticket: number;
}

/**
 * Hands out memory for records and reuses it a slab at a time, so that a busy node allocates nothing. V8 does not count
 * shared memory when it decides whether to collect garbage: under constant load, slabs that are left to the garbage
 * collector can add up to a gigabyte.
 *
 * A released slab is not reused at once. A socket may still be reading from it, and so may the log: entries that were
 * replaced while their write was in flight are written anyway. If their memory were reused, the bytes on disk
 * would not match their checksum.
 *
 * A slab waits only for the sockets to which it was sent. A slow follower therefore holds no more slabs than its own
 * queue refers to, however much the other nodes write meanwhile.
 */
export class SlabArena {
  readonly #slabBytes: number;
  #current: ArenaSlab | null = null;
  /** Free slabs of all sizes, the most recently used one last. */
  #pool: ArenaSlab[] = [];
  #limbo: Released[] = [];
  #ticket = 0;

  constructor(slabBytes: number) {
    this.#slabBytes = slabBytes;
  }

  /**
   * Returns a slab with at least `bytes` of room at `used`. The caller advances `used` and counts its record in `live`.
   */
  reserve(bytes: number): ArenaSlab {
    const current = this.#current;
    if (current !== null && current.bytes.length - current.used >= bytes) return current;
    if (current !== null) this.#seal(current);
    // Sizes double, so that large records of different lengths can use the same slabs.
    let size = this.#slabBytes;
    while (size < bytes) size *= 2;
    const at = this.#pool.findLastIndex((slab) => slab.bytes.length === size);
    const next = at === -1 ? new ArenaSlab(size) : this.#pool.splice(at, 1)[0]!;
    next.used = 0;
    next.live = 0;
    next.sealed = next.isIdle = false;
    this.#current = next;
    return next;
  }

  /** Called when a record of `slab` is no longer needed. */
  release(slab: ArenaSlab): void {
    slab.live--;
    if (slab.live === 0 && slab.sealed) this.#retire(slab);
  }

  /** Called when the log has been given a write with this ticket. */
  writing(ticket: number): void {
    this.#ticket = ticket;
  }

  /** Called when the writes up to `ticket` are done. An arena whose slabs are never sent needs no `sends`. */
  drained(ticket: number, sends: SendProgress = NO_SENDS): void {
    if (this.#limbo.length === 0) return;
    const stay: Released[] = [];
    for (const released of this.#limbo) {
      const sockets = socketsOf(released.slab, sends);
      // The garbage collector frees such a slab once its socket has closed.
      if (sockets === 'unknown') continue;
      if (released.ticket > ticket || sockets === 'reading') stay.push(released);
      else {
        released.slab.sentUntil.clear();
        overwriteInTests(released.slab.bytes);
        this.#pool.push(released.slab);
      }
    }
    this.#limbo = stay;
  }

  /** Called periodically: of the slabs that were idle since the last call, releases the large ones and half of the others. */
  trim(): void {
    const usual = this.#pool.filter(({ bytes }) => bytes.length === this.#slabBytes);
    const large = this.#pool.filter(({ bytes, isIdle }) => bytes.length > this.#slabBytes && !isIdle);
    const excess = Math.min(usual.filter(({ isIdle }) => isIdle).length, Math.max(0, usual.length - KEPT));
    this.#pool = [...large, ...usual.slice(0, usual.length - Math.ceil(excess / 2))];
    for (const slab of this.#pool) slab.isIdle = true;
  }

  #seal(slab: ArenaSlab): void {
    slab.sealed = true;
    if (slab.live === 0) this.#retire(slab);
  }

  #retire(slab: ArenaSlab): void {
    this.#limbo.push({ slab, ticket: this.#ticket });
  }
}

const NO_SENDS: SendProgress = { queuedBytes: () => 0, totalBytes: () => 0 };

/** Returns whether the sockets to which `slab` was sent may still read from it. */
function socketsOf({ sentUntil }: ArenaSlab, sends: SendProgress): 'done' | 'reading' | 'unknown' {
  for (const [peer, end] of sentUntil) {
    const totalBytes = sends.totalBytes(peer, Lane.data);
    // The count starts again when a node is removed, but its socket gets some more time to send what it holds.
    if (totalBytes < end) return 'unknown';
    if (totalBytes - sends.queuedBytes(peer, Lane.data) < end) return 'reading';
  }
  return 'done';
}
