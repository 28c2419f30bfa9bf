import type { Socket } from 'node:net';
import { performance } from 'node:perf_hooks';
import { clearTimeout, setTimeout } from 'node:timers';
import { CordwoodError } from '../../../protocol/errors.ts';
import { forgetAbort, listenForAbort } from '../../client/calls/abort-signals.ts';
import type { OperationRequest } from '../../operations/operation-request.ts';
import { setNewest } from '../../util/recently-used.ts';
import { MAX_VALUE_BYTES } from './input-memory.ts';
import { KeptMemory, MemoryPool, type Reservation } from './memory-pool.ts';

/** For its first results, a server expects values of about the largest size that a default node accepts. */
const [FIRST_RESULTS, FIRST_EXPECTED_BYTES] = [4, 4 << 20];
/** The part of the expected size that remains after a smaller result. */
const DECAY = 7 / 8;
const MAX_SOURCES = 1024;
/** A client that has closed its side may still read, as netcat does. After a wait this long, it may also have given up. */
const PATIENCE_MS = 1000;

/**
 * Limits the popped values and taken jobs that a server holds for its clients. Such a result is the only copy, so it can
 * neither be dropped nor wait for other clients. Therefore the pop waits before it starts.
 *
 * The size of a value is known only after its pop. So each pop counts as large as the recent values of its source, which is
 * the name of a stack or queue. Pops of small values reserve nothing, and wait only at twice the limit. A wrong estimate,
 * as for equal names in two namespaces, changes only the time of a pop.
 */
export class PopMemory {
  readonly #large: MemoryPool;
  readonly #others: MemoryPool;
  /** The sources whose recent values were large. */
  readonly #expectedBytes = new Map<string, number>();
  #unknownResults = FIRST_RESULTS;

  constructor(maxBytes: number) {
    const kept = new KeptMemory();
    this.#others = new MemoryPool(Infinity, 2 * maxBytes, kept);
    this.#large = new MemoryPool(maxBytes / 2, maxBytes, kept);
  }

  get pools(): MemoryPool[] {
    return [this.#large, this.#others];
  }

  /**
   * Returns null if a pop needs no turn. Otherwise the pop starts when this is granted, and releases it with its result.
   *
   * @param waits whether it may wait for a value. It cannot keep others from starting for that long, so it reserves nothing.
   */
  turn(source: string, waits: boolean): Reservation | null {
    const bytes = this.#expectedOf(source) || (this.#unknownResults > 0 ? FIRST_EXPECTED_BYTES : 0);
    const pool = bytes > 0 ? this.#large : this.#others;
    if (bytes > 0 && !waits) return pool.reserve(bytes);
    return pool.isFull ? pool.reserve(0) : null;
  }

  /** Called with the size of each result, and with 0 if the source is empty. A failure says nothing about the values. */
  note(source: string, bytes: number): void {
    if (this.#unknownResults > 0) this.#unknownResults--;
    const before = this.#expectedOf(source);
    const expected = Math.max(bytes, Math.floor(DECAY * before));
    if (expected > MAX_VALUE_BYTES) setNewest(this.#expectedBytes, source, expected, MAX_SOURCES);
    else if (before > 0) this.#expectedBytes.delete(source);
  }

  /** Counts a large result until its reservation is released. */
  keep(bytes: number): Reservation {
    return this.#large.keep(bytes);
  }

  #expectedOf(source: string): number {
    return this.#expectedBytes.size === 0 ? 0 : (this.#expectedBytes.get(source) ?? 0);
  }
}

/** Returns the source of a pop or take, and undefined for any other request. */
export function sourceOf({ operation, fields }: OperationRequest): string | undefined {
  return operation.removes === undefined ? undefined : (fields['name'] as string);
}

/**
 * Waits for the turn of a pop, and resolves to whether the pop may run. It must not run later than its caller expects,
 * because nobody might receive its value then.
 *
 * @param ending aborts when the node stops
 */
export async function awaitTurn(
  turn: Reservation,
  socket: Socket,
  maxMs: number,
  ending: AbortSignal,
): Promise<boolean> {
  const listener = { onAbort: turn.release };
  const timer = setTimeout(turn.release, maxMs).unref();
  listenForAbort(ending, listener);
  if (ending.aborted) turn.release();
  await turn.settled();
  clearTimeout(timer);
  forgetAbort(ending, listener);
  const mayHaveLeft = socket.readableEnded && performance.now() - turn.sinceMs > PATIENCE_MS;
  return turn.isGranted && socket.writable && !mayHaveLeft;
}

export function popRefusal(): CordwoodError {
  return new CordwoodError('BUSY', 'too many large values are being sent to other clients: retry later');
}
