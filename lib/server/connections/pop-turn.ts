import { clearTimeout, setTimeout } from 'node:timers';
import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import { frameRequestId } from '../../../protocol/client/client-codec.ts';
import { frameEnd } from '../../../protocol/client/write-frame.ts';
import { defaultSessionLimits } from '../../machine/sessions/session-table.ts';
import type { Reservation } from '../memory/memory-pool.ts';
import type { PopMemory } from '../memory/pop-memory.ts';

/** A client repeats a refused command within 150 ms. One that is silent for this long has given up. */
const RETRY_MS = 1000;

/**
 * The memory for the large pops of one binary connection. A pop that finds none is refused, but the connection keeps its
 * place in the line while its client retries. Otherwise HTTP and RESP, whose pops wait in that line, would always go first.
 */
export class PopTurn {
  readonly #pops: PopMemory;
  #turn: Reservation | null = null;
  /** The pop that has started with the turn. Further pops join it, because their session limits them. */
  #requestId: number | null = null;
  #expiry: NodeJS.Timeout | undefined;

  constructor(pops: PopMemory) {
    this.#pops = pops;
  }

  /** See `Sink.admitsPop`. */
  admits(requestId: number, valueBytes: number, count: number): boolean {
    if (this.#requestId !== null) return true;
    const mostBytes = Math.max(valueBytes, defaultSessionLimits.maxSessionBytes);
    this.#turn ??= this.#pops.reserve(Math.min(count * valueBytes, mostBytes));
    clearTimeout(this.#expiry);
    if (this.#turn.isGranted) this.#requestId = requestId;
    else this.#expiry = setTimeout(this.end, RETRY_MS).unref();
    return this.#requestId !== null;
  }

  /** Called with response frames after they have been counted as unsent. */
  onAnswers({ buffer, position }: ByteWriter): void {
    for (let at = 0; at < position && this.#requestId !== null; at = frameEnd(buffer, at))
      if (frameRequestId(buffer, at) === this.#requestId) this.end();
  }

  readonly end = (): void => {
    clearTimeout(this.#expiry);
    this.#turn?.release();
    this.#turn = this.#requestId = null;
  };
}
