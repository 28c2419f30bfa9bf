import type { Call } from '../calls/call.ts';

const FIRST_SIZE = 256;

/**
 * The calls on one connection by request id. Ids count up and wrap at 2^32; the call of an id lies at `id & mask`.
 * Answers come nearly in order, so the ring stays about as large as the number of requests on the wire.
 */
export class RequestRing {
  #slots: (Call | null)[] = new Array<Call | null>(FIRST_SIZE).fill(null);
  #ids = new Uint32Array(FIRST_SIZE);
  /** The place in its batch of the command with this id. */
  #places = new Uint16Array(FIRST_SIZE);
  #mask = FIRST_SIZE - 1;
  #nextId: number;
  size = 0;
  /** Number of requests that are commands. */
  commands = 0;
  /** Number of those commands that are ordered. */
  ordered = 0;
  /** The place in its batch of the command that `take` found last. */
  takenPlace = 0;

  constructor(firstId = 1) {
    this.#nextId = firstId >>> 0;
  }

  /** Assigns an id to a call, or to one of its commands. */
  add(call: Call, place = 0): number {
    if (this.size > this.#mask >>> 1) this.#grow();
    // A slot is still taken only if a call has waited for a whole turn of the ring. Its id is skipped, and so is 0, the
    // id of pings.
    while (this.#nextId === 0 || this.#slots[this.#nextId & this.#mask] !== null) {
      this.#nextId = (this.#nextId + 1) >>> 0;
    }
    const id = this.#nextId;
    const slot = id & this.#mask;
    this.#slots[slot] = call;
    this.#ids[slot] = id;
    this.#places[slot] = place;
    this.#nextId = (id + 1) >>> 0;
    call.requestId = id;
    this.size++;
    if (call.isCommand) this.commands++;
    if (call.route.isOrdered) this.ordered++;
    return id;
  }

  /** Returns the call with this id and frees the id; null if no call has it. */
  remove(id: number): Call | null {
    const slot = id & this.#mask;
    const call = this.#slots[slot] ?? null;
    if (call === null || this.#ids[slot] !== id) return null;
    this.takenPlace = this.#places[slot]!;
    this.#free(slot, call);
    return call;
  }

  /** Frees all ids of a call. */
  forget(call: Call): void {
    if (call.batch === null) {
      this.remove(call.requestId);
      return;
    }
    for (let slot = 0; slot <= this.#mask; slot++) if (this.#slots[slot] === call) this.#free(slot, call);
  }

  /** Gives the ids of a batch to the calls that `callAt` makes of its commands. They must have the batch's route. */
  reassign(batch: Call, callAt: (place: number) => Call): void {
    for (let slot = 0; slot <= this.#mask; slot++) {
      if (this.#slots[slot] !== batch) continue;
      const single = (this.#slots[slot] = callAt(this.#places[slot]!));
      single.requestId = this.#ids[slot]!;
      single.connection = batch.connection;
      single.wireEnd = batch.wireEnd;
    }
  }

  /** Whether `test` holds for the call of any request. A batch is tested once for each of its commands. */
  some(test: (call: Call) => boolean): boolean {
    return this.#slots.some((call) => call !== null && test(call));
  }

  /** All calls, in the order they were made. */
  calls(): Call[] {
    const calls = new Set<Call>();
    for (const call of this.#slots) if (call !== null) calls.add(call);
    return [...calls].sort((a, b) => a.order - b.order);
  }

  #free(slot: number, call: Call): void {
    this.#slots[slot] = null;
    this.size--;
    if (call.isCommand) this.commands--;
    if (call.route.isOrdered) this.ordered--;
  }

  #grow(): void {
    const [slots, ids, places] = [this.#slots, this.#ids, this.#places];
    const size = slots.length * 2;
    this.#slots = new Array<Call | null>(size).fill(null);
    this.#ids = new Uint32Array(size);
    this.#places = new Uint16Array(size);
    this.#mask = size - 1;
    // Ids whose low bits differed under the old mask also differ under the new one, so nothing collides.
    for (const [from, call] of slots.entries()) {
      const to = ids[from]! & this.#mask;
      if (call === null) continue;
      this.#slots[to] = call;
      this.#ids[to] = ids[from]!;
      this.#places[to] = places[from]!;
    }
  }
}
