import { performance } from 'node:perf_hooks';
import { nextTick } from 'node:process';
import { inEmptyContext } from '../util/empty-context.ts';
import { type Runtime, soon } from '../util/runtime.ts';

/**
 * Further handlers start in the next turn of the event loop. By then the acks of these have left, so the cluster works while
 * the client does. With a thousand at once, each would wait for the other.
 */
const STARTS_PER_TURN = 500;
/** Likewise after this time, so that timers, renewals and a node in the same process do not wait for all handlers. */
const TURN_MS = 20;

/**
 * Starts handlers in their order, and lets the event loop turn between those that compute. A handler may compute only
 * after its first `await`, so they start in rounds. A round includes its microtasks, and its duration decides how large the
 * next one is. It asks for a turn only when it needs one, because that costs more than a quick handler.
 */
export class StartQueue<Item> {
  readonly #runtime: Runtime;
  readonly #start: (item: Item, nowMs: number) => void;
  readonly #items: Item[] = [];
  #perRound = 1;
  #awaitsTurn = false;
  /** How many handlers the open round has started; 0: there is none. */
  #inRound = 0;
  #startsLeft = STARTS_PER_TURN;
  /** How long the rounds have taken since the event loop is known to have turned. */
  #busyMs = 0;
  #turnEndMs = 0;

  constructor(runtime: Runtime, start: (item: Item, nowMs: number) => void) {
    this.#runtime = runtime;
    this.#start = start;
  }

  /** Call `run` after the last one. */
  add(item: Item): void {
    this.#items.push(item);
  }

  /**
   * Like `add` and `run`, if no other item can come before the event loop turns. A single item needs no
   * round.
   */
  runOnly(item: Item): void {
    if (this.#items.length === 0) inEmptyContext(() => this.#start(item, performance.now()));
    else {
      this.add(item);
      this.run();
    }
  }

  run(): void {
    if (this.#items.length === 0) return;
    const nowMs = performance.now();
    if (this.#inRound === 0) this.#turnEndMs = nowMs + TURN_MS - this.#busyMs;
    // Answers that arrive together share a round, and so their acks share a command again.
    const most = Math.min(this.#perRound - this.#inRound, this.#startsLeft, this.#items.length);
    if (most > 0 && nowMs < this.#turnEndMs) inEmptyContext(() => this.#startUpTo(most, nowMs));
    if (this.#items.length > 0) this.#awaitTurn();
  }

  #awaitTurn(): void {
    if (this.#awaitsTurn) return;
    this.#awaitsTurn = true;
    // After the commands that this turn makes have been sent.
    soon(() => this.#runtime.defer(this.#endTurn));
  }

  readonly #endTurn = (): void => {
    this.#awaitsTurn = false;
    this.#startsLeft = STARTS_PER_TURN;
    this.#busyMs = 0;
    // The round is still open if fake timers have replaced `nextTick`.
    this.#inRound = 0;
    this.run();
  };

  #startUpTo(most: number, beganMs: number): void {
    // From a microtask, `nextTick` runs when no more of them are left.
    if (this.#inRound === 0) soon(() => nextTick(this.#endRound, beganMs));
    let count = 0;
    for (let nowMs = beganMs; count < most && nowMs < this.#turnEndMs; nowMs = performance.now())
      this.#start(this.#items[count++]!, nowMs);
    this.#items.splice(0, count);
    this.#inRound += count;
    this.#startsLeft -= count;
  }

  readonly #endRound = (beganMs: number): void => {
    if (this.#inRound === 0) return;
    const tookMs = performance.now() - beganMs;
    this.#perRound = Math.max(1, Math.floor((this.#inRound * TURN_MS) / tookMs));
    this.#inRound = 0;
    this.#busyMs += tookMs;
    // Yields and resets the budget early, because splitting the jobs of one answer over two turns would make
    // them need two commands from then on.
    if (this.#busyMs > TURN_MS / 2) this.#awaitTurn();
    if (this.#items.length === 0) this.#startsLeft = STARTS_PER_TURN;
    this.run();
  };
}
