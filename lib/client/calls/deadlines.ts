import type { Call } from './call.ts';
import { TICK_MS } from './running-clock.ts';

const SLOTS = 256;

/**
 * The deadlines of all calls with a single timer: a wheel of 256 slots of 20 ms. A call is in the slot of its
 * deadline. If the deadline is more than one turn of the wheel away, the call is checked once each turn and stays.
 */
export class Deadlines {
  readonly #slots: (Call | null)[] = Array.from({ length: SLOTS }, () => null);
  readonly #onExpired: (call: Call) => void;
  readonly #onUrgent: (call: Call) => void;
  #lastTick: number;
  size = 0;

  constructor(nowMs: number, onExpired: (call: Call) => void, onUrgent: (call: Call) => void) {
    this.#lastTick = Math.floor(nowMs / TICK_MS);
    this.#onExpired = onExpired;
    this.#onUrgent = onUrgent;
  }

  add(call: Call, deadline: number): void {
    // Rounded up, so that a call may end a tick late but never early. A slot that has just been passed would cost a
    // whole turn.
    const slot = Math.max(Math.ceil((deadline - call.urgentMs) / TICK_MS), this.#lastTick + 1) % SLOTS;
    const head = this.#slots[slot] ?? null;
    // V8 stores a whole number without allocating memory for it.
    call.deadline = Math.ceil(deadline);
    call.wheelSlot = slot;
    call.wheelPrevious = null;
    call.wheelNext = head;
    if (head !== null) head.wheelPrevious = call;
    this.#slots[slot] = call;
    this.size++;
  }

  remove(call: Call): void {
    const slot = call.wheelSlot;
    if (slot === -1) return;
    const { wheelPrevious: previous, wheelNext: next } = call;
    if (previous === null) this.#slots[slot] = next;
    else previous.wheelNext = next;
    if (next !== null) next.wheelPrevious = previous;
    call.wheelPrevious = call.wheelNext = null;
    call.wheelSlot = -1;
    this.size--;
  }

  /** Gives every call whose deadline has passed to `onExpired`, which must remove it, and in each tick the urgent ones to `onUrgent`. */
  advance(nowMs: number): void {
    const tick = Math.floor(nowMs / TICK_MS);
    const first = Math.max(this.#lastTick + 1, tick - SLOTS + 1);
    if (tick <= this.#lastTick) return;
    this.#lastTick = tick;
    for (let t = first; t <= tick && this.size > 0; t++) {
      let call = this.#slots[t % SLOTS] ?? null;
      while (call !== null) {
        // Settling runs no code of the caller, because promises settle later. So only this removal changes the list.
        const next: Call | null = call.wheelNext;
        if (call.deadline <= nowMs) this.#onExpired(call);
        else if (call.deadline - call.urgentMs <= nowMs) {
          this.remove(call);
          this.add(call, call.deadline);
          this.#onUrgent(call);
        }
        call = next;
      }
    }
  }
}
