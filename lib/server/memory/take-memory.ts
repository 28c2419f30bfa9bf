import type { Socket } from 'node:net';
import { performance } from 'node:perf_hooks';
import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import { frameKind, frameRequestId } from '../../../protocol/client/client-codec.ts';
import { frameEnd } from '../../../protocol/client/write-frame.ts';
import { Kind, Status, WRITE_HEADER_BYTES } from '../../../protocol/constants.ts';
import type { LargeTake } from '../../machine/abilities.ts';
import type { Requests } from '../../node/8-api/requests/requests.ts';
import type { Scope } from '../../operations/scope.ts';
import { setNewest } from '../../util/recently-used.ts';
import { FREE_BYTES } from './input-memory.ts';
import { KeptMemory, MemoryPool, type Reservation } from './memory-pool.ts';
import { INTERNALS } from '../../node/8-api/requests/internals.ts';

/** The number of writes that are examined at the start of a connection, and after each large take. */
const EXAMINED_WRITES = 256;
/** No pop, move or take is longer: it has at most two names of 1 KiB. */
const MAX_TAKE_BYTES = 2200;
/** A refused client retries within this time, unless it has given up. */
const RETRY_MS = 3000;
const MAX_REFUSED_CLIENTS = 1024;

/**
 * Limits the large values that the clients of the binary protocol pop or move from stacks, or take from queues, from the arrival of a command until its
 * answer has been sent. That also limits what a follower applies at once.
 *
 * A command that does not fit is refused before it is logged, so its value stays in the cluster. It cannot wait like a pop over HTTP,
 * because the deletions and renewals of its client would wait behind it.
 */
export class TakeMemory {
  /**
   * The pool for a connection's only large take. Its limit is higher than that of `#further`, so slow workers
   * cannot use up all the memory.
   */
  readonly #first: MemoryPool;
  readonly #further: MemoryPool;
  /** The connections whose latest large take was refused. */
  readonly #refused = new Map<object, { readonly sinceMs: number; readonly lastMs: number }>();

  constructor(maxBytes: number) {
    const kept = new KeptMemory();
    this.#first = new MemoryPool(maxBytes / 4, maxBytes, kept);
    this.#further = new MemoryPool(maxBytes / 4, maxBytes / 4, kept);
  }

  get pools(): MemoryPool[] {
    return [this.#first, this.#further];
  }

  /** Returns a granted reservation, or null. */
  reserve(connection: object, bytes: number, isFirst: boolean): Reservation | null {
    const reservation = (isFirst ? this.#first : this.#further).reserve(bytes);
    if (reservation.isGranted) {
      this.forget(connection);
      return reservation;
    }
    reservation.release();
    const lastMs = performance.now();
    const before = this.#refused.get(connection);
    const sinceMs = before !== undefined && lastMs - before.lastMs < RETRY_MS ? before.sinceMs : lastMs;
    setNewest(this.#refused, connection, { sinceMs, lastMs }, MAX_REFUSED_CLIENTS);
    return null;
  }

  forget(connection: object): void {
    this.#refused.delete(connection);
  }

  /** Returns how many connections have been refused since `beforeMs`, and are still trying. */
  refusedSince(beforeMs: number): number {
    const recentMs = performance.now() - RETRY_MS;
    return [...this.#refused.values()].filter(
      ({ sinceMs, lastMs }) => sinceMs <= beforeMs && lastMs > recentMs,
    ).length;
  }
}

/** A write frame that must be refused. */
export interface RefusedTake {
  readonly at: number;
  /**
   * A client repeats a command that got `busy`, ahead of its later writes. `refused` ends the call at once,
   * so a worker's deletions and acknowledgements continue, and the worker takes again after a pause.
   */
  readonly status: typeof Status.busy | typeof Status.refused;
}

/**
 * The large takes of one connection. As long as there are none, only the first frame of each run is examined, so a pipeline of small
 * commands pays nothing. If that misses a take, its large answer ends the sampling, and its session limits it to 16 MiB.
 */
export class ConnectionTakes {
  readonly #memory: TakeMemory;
  readonly #node: Requests;
  /** By request id. Null until the first large take. */
  #unanswered: Map<number, Reservation> | null = null;
  readonly #socket: Socket;
  #latest: Reservation | null = null;
  #writesToExamine = EXAMINED_WRITES;

  constructor(memory: TakeMemory, node: Requests, socket: Socket) {
    this.#memory = memory;
    this.#node = node;
    this.#socket = socket;
  }

  /** Called when the connection has got a large answer to a write. */
  expectMore(): void {
    this.#writesToExamine = EXAMINED_WRITES;
  }

  /** Reserves memory for the large takes in a run of write frames, up to the first one that does not fit. */
  admit(bytes: Uint8Array, start: number, end: number, scope: Scope | null): RefusedTake | null {
    for (let at = start, next: number; at < end; at = next) {
      next = frameEnd(bytes, at);
      const take = this.#takeIn(bytes, at, next, scope);
      if (take !== null) {
        this.expectMore();
        if (!this.#reserve(frameRequestId(bytes, at), take.bytes))
          return { at, status: take.isOfWorker ? Status.refused : Status.busy };
      } else if (this.#writesToExamine === 0) break;
      else this.#writesToExamine--;
    }
    return null;
  }

  /** Adds the memory of the takes that `frames` answers to the reservations that the write of those frames releases. */
  addAnswered(
    { buffer, position }: ByteWriter,
    reserved: Reservation[] | undefined,
  ): Reservation[] | undefined {
    const unanswered = this.#unanswered;
    if (unanswered === null) return reserved;
    for (let at = 0, end: number; at < position && unanswered.size > 0; at = end) {
      end = frameEnd(buffer, at);
      const id = frameRequestId(buffer, at);
      const reservation = unanswered.get(id);
      if (reservation === undefined) continue;
      unanswered.delete(id);
      reservation.keep(end - at);
      (reserved ??= []).push((this.#latest = reservation));
    }
    return reserved;
  }

  #takeIn(bytes: Uint8Array, at: number, end: number, scope: Scope | null): LargeTake | null {
    const start = at + WRITE_HEADER_BYTES;
    // A command with an idempotency key may have run in an earlier call, and a refusal would deny that.
    if (frameKind(bytes, at) !== Kind.command || end <= start || end - start > MAX_TAKE_BYTES) return null;
    const state = this.#node[INTERNALS].replica;
    const scoped = scope && Buffer.concat([scope.prefix, bytes.subarray(start, end)]);
    const take =
      scoped === null
        ? state.largeTake(bytes, start, end, FREE_BYTES)
        : state.largeTake(scoped, 0, scoped.length, FREE_BYTES);
    // A resent pop is never refused, because its answer has the only copy of its value.
    return take === null || state.isRepeat(bytes, at) ? null : take;
  }

  #reserve(requestId: number, bytes: number): boolean {
    const unanswered = (this.#unanswered ??= this.#untilClose());
    const isFirst = unanswered.size === 0 && this.#latest?.isGranted !== true;
    const reservation = this.#memory.reserve(this, bytes, isFirst);
    if (reservation === null) return false;
    // Nothing makes a client's ids unique.
    unanswered.get(requestId)?.release();
    unanswered.set(requestId, reservation);
    return true;
  }

  #untilClose(): Map<number, Reservation> {
    const unanswered = new Map<number, Reservation>();
    this.#socket.once('close', () => {
      for (const { release } of unanswered.values()) release();
      this.#memory.forget(this);
    });
    return unanswered;
  }
}
