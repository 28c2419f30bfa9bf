import type { CordwoodError } from '../../../protocol/errors.ts';
import type { ReplicatedState } from '../../machine/sessions/replicated-state.ts';
import type { Taker } from './taker.ts';

/** How long a client that was called may take to send its command before the next one is called, too. */
const CALL_MS = 500;

/** The clients that wait for something that one command can take, in the order in which they came. */
export class TakerLine {
  /** The command's bytes as latin1. */
  readonly name: string;
  readonly #command: Uint8Array;
  readonly #left: (taker: Taker) => void;
  #takers: Taker[] = [];
  /** The clients that were called and have not taken anything yet: the times after which they count as gone. */
  #called: number[] = [];
  /**
   * Number of called clients in a row that did not take anything. This many additional clients are called at a time.
   * Otherwise, a value would stay untaken for a long time while many clients that have vanished are called one by one.
   */
  #missed = 0;
  #taken: number;
  /** Number of clients in `#takers` that have cancelled their wait. */
  #leavers = 0;
  /** The number of things to take at the last check, and when the next check is due even if nothing has changed. */
  #ready = 0;
  #nextMs = -Infinity;

  /** `left` is called with each client that does not wait any more. */
  constructor(name: string, command: Uint8Array, taken: number, left: (taker: Taker) => void) {
    this.name = name;
    this.#command = command;
    this.#taken = taken;
    this.#left = left;
  }

  get isEmpty(): boolean {
    return this.#takers.length === 0 && this.#called.length === 0;
  }

  /** Adds a client after those that have waited longer. */
  add(taker: Taker): void {
    let place = this.#takers.length;
    while (place > 0 && this.#takers[place - 1]!.sinceMs > taker.sinceMs) place--;
    this.#takers.splice(place, 0, taker);
    this.#nextMs = -Infinity;
  }

  leave(taker: Taker): void {
    this.#end(taker);
    taker.settle(false);
    // Ten thousand clients can leave at once, and a search for each would take too long.
    if (++this.#leavers * 2 > this.#takers.length) this.#forgetLeavers();
  }

  refuseAll(error: CordwoodError): void {
    this.#forgetLeavers();
    for (const taker of this.#takers) {
      this.#end(taker);
      taker.fail(error);
    }
    this.#takers = [];
    this.#called = [];
  }

  /** Calls as many clients as there are things to take. Returns when to check again even if nothing has changed. */
  look(state: Pick<ReplicatedState, 'stock' | 'knowsKey'>, nowMs: number): number {
    const { ready, taken } = state.stock(this.#command) ?? { ready: 0, taken: 0 };
    const came = taken - this.#taken;
    if (came === 0 && ready === this.#ready && nowMs < this.#nextMs) return this.#nextMs;
    this.#ready = ready;
    this.#taken = taken;
    if (came !== 0) {
      // If fewer were taken than before, everything was deleted and created again.
      this.#called.splice(0, came < 0 ? Infinity : came);
      this.#missed = 0;
    }
    while (this.#called.length > 0 && this.#called[0]! <= nowMs) {
      this.#called.shift();
      this.#missed++;
    }
    this.#forgetLeavers();
    this.#call(state, nowMs);
    const calledMs = this.#called[0] ?? Infinity;
    this.#nextMs = this.#takers.reduce((next, { dueMs }) => Math.min(next, dueMs), calledMs);
    return this.#nextMs;
  }

  #call(state: Pick<ReplicatedState, 'knowsKey'>, nowMs: number): void {
    let free = this.#ready === 0 ? 0 : this.#ready - this.#called.length + this.#missed;
    this.#takers = this.#takers.filter((taker) => {
      let isReady = !taker.isGone() && taker.key !== '' && state.knowsKey(taker.key);
      if (!isReady && free > 0 && !taker.isGone()) {
        free--;
        this.#called.push(nowMs + CALL_MS);
        isReady = true;
      }
      if (!isReady && !taker.isGone() && taker.dueMs > nowMs) return true;
      this.#end(taker);
      taker.settle(isReady);
      return false;
    });
  }

  #forgetLeavers(): void {
    if (this.#leavers > 0) this.#takers = this.#takers.filter(({ isOver }) => !isOver);
    this.#leavers = 0;
  }

  #end(taker: Taker): void {
    taker.isOver = true;
    this.#left(taker);
  }
}
