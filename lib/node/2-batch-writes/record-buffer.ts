import { copyBytes } from '../../../protocol/byte-writer.ts';
import { encodeConfig } from '../../../protocol/peer/config-codec.ts';
import { FLAGS_AT } from '../../../protocol/client/write-frame.ts';
import { PLAIN_REFUSALS, RECORD_HEADER_BYTES, SESSIONS_BY_CLOCK } from '../../../protocol/constants.ts';
import { crcOf, readRecordHeader, recordBytes, writeRecordHeader } from '../../../protocol/record.ts';
import type { CreatedEntry, Persist } from '../../core/effects.ts';
import { type Append, EntryKind, type Index, type Term } from '../../core/types.ts';
import type { AckChannel, LogStore } from '../../log/log-store.ts';
import type { ClusterClock } from '../0-base/clock/cluster-clock.ts';
import type { Batch } from './batcher.ts';
import { EntryCache } from './entry-cache.ts';
import { type SendProgress, SlabArena } from './slab-arena.ts';

/** Room for two full batches with their headers. */
const SLAB_BYTES = (2 << 20) + 4096;
/**
 * Newest records kept in memory for followers that are a little behind; others get theirs from disk. The limit is low
 * because records keep passing through the same memory, and the less of it there is, the more of it stays in the
 * processor's caches.
 */
const CACHE_BYTES = 4 << 20;

/**
 * The log thread keeps released memory until its next garbage collection, which it hardly ever needs. Under a load that
 * comes in waves, memory that was released after each of them added up to a megabyte a second.
 */
const TRIM_EVERY = 64;

/**
 * The records of the log's newest entries in memory. They are laid out once, and read from there by the log thread, the
 * followers' sockets and the machine.
 */
export class RecordBuffer {
  readonly cache: EntryCache;
  /** Used only by the batcher, because an open batch must always be the last thing in its memory. */
  readonly batchArena: SlabArena = new SlabArena(SLAB_BYTES);
  /** Holds records that came from a leader or that the core made. */
  readonly #recordArena = new SlabArena(SLAB_BYTES);
  #sweeps = 0;
  /** The log has finished reading everything that was written with this ticket or an earlier one. */
  durableTicket = 0;
  readonly #clock: ClusterClock;

  /** `next` is the index of the first entry to come. */
  constructor(next: Index, clock: ClusterClock) {
    this.cache = new EntryCache(next);
    this.#clock = clock;
  }

  /**
   * Bytes that must stay in memory beyond the usual amount, because this node's disk or machine is behind with them.
   */
  get pinnedBytes(): number {
    return Math.max(0, this.cache.bytes - CACHE_BYTES);
  }

  /** Completes the record of a batch that has been given its place in the log. */
  seal(batch: Batch, index: Index, term: Term): void {
    const { slab, offset, bodyBytes } = batch;
    const body = offset + RECORD_HEADER_BYTES;
    if (bodyBytes > 0) slab.bytes[body + FLAGS_AT]! |= PLAIN_REFUSALS;
    writeRecordHeader(slab.bytes, offset, {
      kind: EntryKind.batch,
      term,
      index,
      timeMs: this.#clock.stamp(),
      bodyBytes,
      bodyCrc: crcOf(slab.bytes, body, body + bodyBytes),
    });
    this.cache.add(index, { slab, arena: this.batchArena, offset, length: recordBytes(bodyBytes) });
  }

  /** Encodes the records of entries that the core has created. */
  layCreated(created: readonly CreatedEntry[]): void {
    for (const entry of created)
      this.#lay(entry, entry.config === null ? emptyOrRules(entry.index) : encodeConfig(entry.config));
  }

  /** Encodes the record of a batch without commands. */
  layEmpty(index: Index, term: Term): void {
    this.#lay({ kind: EntryKind.batch, index, term }, empty);
  }

  #lay({ kind, term, index }: Pick<CreatedEntry, 'kind' | 'term' | 'index'>, body: Uint8Array): void {
    const length = recordBytes(body.length);
    const slab = this.#recordArena.reserve(length);
    const offset = slab.used;
    slab.used += length;
    slab.bytes.fill(0, offset, offset + length);
    slab.bytes.set(body, offset + RECORD_HEADER_BYTES);
    writeRecordHeader(slab.bytes, offset, {
      kind,
      term,
      index,
      timeMs: this.#clock.stamp(),
      bodyBytes: body.length,
      bodyCrc: crcOf(body, 0, body.length),
    });
    this.cache.add(index, { slab, arena: this.#recordArena, offset, length });
  }

  /**
   * Copies the records `first … message.last` out of the frame they came in, in which the message's records begin at
   * `recordsAt`. This is their only copy on this node. It replaces what the cache has from `first` on.
   */
  keep(message: Append, first: Index, bytes: Uint8Array, recordsAt: number): void {
    this.cache.truncateFrom(first);
    let at = recordsAt;
    let timeMs = 0;
    for (let index = message.prevIndex + 1; index <= message.last; index++) {
      const length = message.entries[index - message.prevIndex - 1]!.sizeBytes;
      if (index >= first) {
        const slab = this.#recordArena.reserve(length);
        const offset = slab.used;
        slab.used += length;
        copyBytes(bytes, at, at + length, slab.bytes, offset);
        this.cache.add(index, { slab, arena: this.#recordArena, offset, length });
        const header = readRecordHeader(slab.bytes, offset);
        if (header !== null) timeMs = Math.max(timeMs, header.timeMs);
      }
      at += length;
    }
    // An entry is new if it was not committed when it was sent and is of the leader's own term. Others may be a week
    // old.
    const isNew = message.commit < message.last && message.entries.at(-1)!.term === message.term;
    this.#clock.observe(timeMs, isNew);
  }

  /**
   * Passes the entries that must be persisted to the log. The log reads the records from this memory until they are
   * durable. It can send the ack on `channel`.
   */
  write(
    { ticket, hardState, resetTo, first, last, ack }: Persist,
    log: LogStore,
    channel: AckChannel | null,
  ): void {
    const records = first === 0 ? [] : this.cache.views(first, last);
    this.batchArena.writing(ticket);
    this.#recordArena.writing(ticket);
    log.append({
      ticket,
      hardState,
      resetTo: resetTo === null ? null : { index: resetTo.index, term: resetTo.term },
      first,
      last,
      records,
      ack: ack === null ? null : { term: ack.term, match: ack.match, channel },
    });
  }

  /** Drops records that are no longer needed in memory: at or below `safe`, they are applied and durable. */
  evict(safe: Index): void {
    if (this.cache.bytes > CACHE_BYTES) this.cache.evict(safe, CACHE_BYTES);
  }

  /** Reuses memory that neither the log nor a socket reads any more. */
  recycle(sends: SendProgress): void {
    this.batchArena.drained(this.durableTicket, sends);
    this.#recordArena.drained(this.durableTicket, sends);
  }

  /** Called once an election timeout: releases memory that was not needed for `TRIM_EVERY` of them. */
  trim(): void {
    if (++this.#sweeps % TRIM_EVERY !== 0) return;
    this.batchArena.trim();
    this.#recordArena.trim();
  }
}

const empty = new Uint8Array(0);
const rules = Uint8Array.of(SESSIONS_BY_CLOCK);

/**
 * Returns the body of a new leader's first entry. The first entry of the whole log also names the rules by which its
 * sessions work.
 */
function emptyOrRules(index: Index): Uint8Array {
  return index === 1 ? rules : empty;
}
