import type { Runtime } from '../../util/runtime.ts';

/** Turns that are further apart than this do not count as a stream of commands. */
const MAX_GAP_MS = 2.5;
/** Commands stop waiting at this size, because a larger batch gains little from sharing a log entry. */
const MAX_BYTES = 40 << 10;
/**
 * Commands begin to linger after this many consecutive turns of a stream. The number doubles each time that
 * lingering has to stop.
 */
const FIRST_NEEDED = 128;
const MAX_NEEDED = 1 << 15;
/**
 * The most credit that a stream can accumulate beyond `#needed`, so that a long stream survives a few pauses.
 */
const MAX_SURPLUS = 128;
const PAUSE_COST = 32;
const AWAITED_COST = 4;

/** What a client has to send at the end of a turn. */
export interface Turn {
  readonly nowMs: number;
  /** The size of the calls that were made in it. */
  readonly bytes: number;
  /** Whether something is known to wait for one of them. */
  readonly isAwaited: boolean;
  /** Whether earlier calls have no answer yet. */
  readonly overlaps: boolean;
}

interface LingeringSender {
  /** Whether calls were made in this turn. `holds` is asked about them at its end. */
  readonly hasFreshCalls: boolean;
  flush(): void;
}

/**
 * Decides whether commands wait for those of the next turns. At some thousand commands a second, most of what they cost the
 * cluster is the price of an entry: its syncs, and the threads that it wakes.
 *
 * Waiting would slow down callers that need an answer before their next call. So only a steady stream waits whose calls do
 * not follow answers, and only as long as further calls keep coming while it does. The leader could not tell such callers
 * apart, and would make all clients wait for the stream of one.
 */
export class Linger {
  readonly #runtime: Runtime;
  readonly #lingerMs: number;
  readonly #sender: LingeringSender;
  #credit = 0;
  #needed = FIRST_NEEDED;
  #lastMs = -Infinity;
  #untilMs = 0;
  #heldBytes = 0;
  #cancelTimer: (() => void) | null = null;
  #followsAnswer = false;

  constructor(runtime: Runtime, lingerMs: number, sender: LingeringSender) {
    this.#runtime = runtime;
    this.#lingerMs = lingerMs;
    this.#sender = sender;
  }

  get isHolding(): boolean {
    return this.#cancelTimer !== null;
  }

  /** Whether an answer has come in this turn. Known only in what may be a stream. */
  get followsAnswer(): boolean {
    return this.#followsAnswer;
  }

  answered(): void {
    if (this.#credit === 0 || this.#followsAnswer) return;
    this.#followsAnswer = true;
    this.#runtime.defer(this.#endTurn);
  }

  /** Called at the end of a turn in which calls were made. Returns whether they wait. If not, call `end`. */
  holds({ nowMs, bytes, isAwaited, overlaps }: Turn): boolean {
    const isClose = nowMs - this.#lastMs <= MAX_GAP_MS;
    this.#lastMs = nowMs;
    if (isAwaited || !isClose || this.#lingerMs === 0) {
      this.#credit = Math.max(this.#credit - AWAITED_COST, 0);
      return false;
    }
    if (overlaps || this.#credit > 0) this.#credit = Math.min(this.#credit + 1, this.#needed + MAX_SURPLUS);
    if (this.#credit < this.#needed || (this.#heldBytes += bytes) >= MAX_BYTES) return false;
    if (this.#cancelTimer === null) {
      this.#untilMs = nowMs + this.#lingerMs;
      this.#cancelTimer = this.#runtime.timer(Math.floor(this.#lingerMs + MAX_GAP_MS), this.#expire);
    }
    if (nowMs < this.#untilMs) return true;
    if (this.#credit === this.#needed + MAX_SURPLUS)
      this.#credit = (this.#needed = FIRST_NEEDED) + MAX_SURPLUS;
    return false;
  }

  /** Called when the commands leave. */
  end(): void {
    this.#heldBytes = 0;
    this.#cancelTimer?.();
    this.#cancelTimer = null;
  }

  readonly #endTurn = (): void => {
    this.#followsAnswer = false;
  };

  readonly #expire = (): void => {
    const timer = this.#cancelTimer;
    // Deferred, because this thread may have paused and not the stream. In that case, the overdue calls are
    // made in this turn.
    this.#runtime.defer(() => {
      if (this.#cancelTimer !== timer || this.#sender.hasFreshCalls) return;
      this.#credit -= PAUSE_COST;
      if (this.#credit < this.#needed) {
        this.#credit = 0;
        this.#needed = Math.min(2 * this.#needed, MAX_NEEDED);
      }
      this.#sender.flush();
    });
  };
}
