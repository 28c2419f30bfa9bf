import { sessionIdIn } from '../../../../protocol/client/wait-ticket.ts';
import type { CordwoodError } from '../../../../protocol/errors.ts';
import type { ReplicatedState } from '../../../machine/sessions/replicated-state.ts';
import type { CommandWaiters } from '../../../machine/work-context.ts';

/** How long a client that was called may take to send its command before the next one is called, too. */
const CALL_MS = 500;
/** The same for a client that was called early. It is short, because there may turn out to be nothing for it. */
const EARLY_CALL_MS = 50;
/** The whole line is searched for clients that are gone each time that this share of it has come or left. */
const SWEEP_SHARE = 8;

/** The clients that wait to take something from one source, in the order in which they came. */
export class WaiterLine {
  /** The key of the line in `Waiters`. */
  readonly name: string;
  /** Whether there was something to take at the last look. */
  hasStock = false;
  /** The command of the first client. Those of the others have the same stock. */
  readonly #command: Uint8Array;
  readonly #left: (waiter: Waiter) => void;
  #waiters: Waiter[] = [];
  /** The clients that were called and have not taken anything yet: the times after which they count as gone. */
  #called: number[] = [];
  /** The same for those that were called early. */
  #calledEarly: number[] = [];
  /** The clients that have an idempotency key, whose answer another attempt may bring. */
  readonly #keyed = new Set<Waiter>();
  /**
   * Number of called clients in a row that did not take anything. This many additional clients are called at a time.
   * Otherwise, a value would stay untaken for a long time while many clients that have vanished are called one by one.
   */
  #missed = 0;
  #taken: number;
  /** Number of clients that have come or left since the last sweep, and when the time of one is over at the earliest. */
  #changes = 0;
  #dueMs = Infinity;

  /** `left` is called with each client that does not wait any more. */
  constructor(name: string, command: Uint8Array, taken: number, left: (waiter: Waiter) => void) {
    this.name = name;
    this.#command = command;
    this.#taken = taken;
    this.#left = left;
  }

  get isEmpty(): boolean {
    return this.#waiters.length === 0 && this.#called.length + this.#calledEarly.length === 0;
  }

  waiting(): CommandWaiters {
    const present = this.#waiters.filter((waiter) => !waiter.isOver && !waiter.isGone());
    const count = present.length + this.#called.length + this.#calledEarly.length;
    return {
      command: this.#command,
      count,
      sessionIds: present.flatMap(({ ticket }) => sessionIdIn(ticket) ?? []),
    };
  }

  /** Adds a client after those that have waited longer. */
  add(waiter: Waiter): void {
    let place = this.#waiters.length;
    while (place > 0 && this.#waiters[place - 1]!.sinceMs > waiter.sinceMs) place--;
    this.#waiters.splice(place, 0, waiter);
    if (waiter.key !== '') this.#keyed.add(waiter);
    this.#dueMs = Math.min(this.#dueMs, waiter.dueMs);
    this.#changes++;
  }

  /** The client stays in the array until the next sweep: ten thousand can leave at once, and a search for each takes too long. */
  leave(waiter: Waiter): void {
    this.#settle(waiter, false);
    this.#changes++;
  }

  refuseAll(error: CordwoodError): void {
    for (const waiter of this.#waiters) {
      if (waiter.isOver) continue;
      this.#end(waiter);
      waiter.fail(error);
    }
    this.#waiters = [];
    this.#called = [];
    this.#calledEarly = [];
  }

  /** Calls as many clients as there are things to take. Returns when to check again even if nothing has changed. */
  look(state: Pick<ReplicatedState, 'stock' | 'knowsKey'>, nowMs: number): number {
    const { ready, taken } = state.stock(this.#command) ?? { ready: 0, taken: 0 };
    this.hasStock = ready > 0;
    const [called, early] = [this.#called, this.#calledEarly];
    if (taken !== this.#taken) {
      // If fewer were taken than before, everything was deleted and created again.
      const came = taken < this.#taken ? Infinity : taken - this.#taken;
      called.splice(0, came - early.splice(0, came).length);
      this.#taken = taken;
      this.#missed = 0;
    }
    // The items for which clients were notified are gone. If those notifications still counted, nobody would
    // be notified of the next item.
    if (ready === 0) called.length = 0;
    while (early.length > 0 && early[0]! <= nowMs) early.shift();
    const firstLive = called.findIndex((untilMs) => untilMs > nowMs);
    this.#missed += called.splice(0, firstLive < 0 ? called.length : firstLive).length;
    for (const waiter of this.#keyed)
      if (!waiter.isGone() && state.knowsKey(waiter.key)) {
        this.#settle(waiter, true);
        this.#changes++;
      }
    if (ready > 0) this.#call(ready - called.length - early.length + this.#missed, called, nowMs + CALL_MS);
    if (nowMs >= this.#dueMs || this.#changes * SWEEP_SHARE > this.#waiters.length) this.#sweep(nowMs);
    return Math.min(this.#dueMs, called[0] ?? Infinity, early[0] ?? Infinity);
  }

  /** Calls up to `count` clients for things that are not committed yet. Returns how many. */
  callEarly(count: number, nowMs: number): number {
    return this.#call(count, this.#calledEarly, nowMs + EARLY_CALL_MS);
  }

  #call(count: number, called: number[], untilMs: number): number {
    const before = called.length;
    let passed = 0;
    while (called.length - before < count && passed < this.#waiters.length) {
      const waiter = this.#waiters[passed++]!;
      if (waiter.isOver) continue;
      const share = waiter.isGone() ? 0 : Math.min(waiter.count, count - (called.length - before));
      for (let i = 0; i < share; i++) called.push(untilMs);
      this.#settle(waiter, share > 0, share);
    }
    if (passed > 0) this.#waiters.splice(0, passed);
    return called.length - before;
  }

  /** Removes the clients that have left or are gone, and those whose time is over. */
  #sweep(nowMs: number): void {
    for (const waiter of this.#waiters)
      if (!waiter.isOver && (waiter.dueMs <= nowMs || waiter.isGone())) this.#settle(waiter, false);
    this.#waiters = this.#waiters.filter(({ isOver }) => !isOver);
    this.#dueMs = this.#waiters.reduce((first, { dueMs }) => Math.min(first, dueMs), Infinity);
    this.#changes = 0;
  }

  #settle(waiter: Waiter, isReady: boolean, count?: number): void {
    this.#end(waiter);
    waiter.settle(isReady, count);
  }

  #end(waiter: Waiter): void {
    waiter.isOver = true;
    this.#keyed.delete(waiter);
    this.#left(waiter);
  }
}

/** A client's request to be called when there is something for it to take. */
export interface TakeRequest {
  /** The command that the client will send then. */
  readonly command: Uint8Array;
  readonly waitMs: number;
  /**
   * How long the client has waited before, at another leader or for something that others took. This determines its
   * place in the line.
   */
  readonly waitedMs: number;
  /** A random text by which the client can end the wait. */
  readonly ticket: string;
  /**
   * The idempotency key of the command; empty if it has none. If an answer for the key exists, the client is called at
   * once.
   */
  readonly key: string;
  /** How often the client wants to send the command. Default 1. */
  readonly count?: number;
  /** Whether the client has disconnected. */
  readonly isGone: () => boolean;
  /** Called with true when the client can take `count` things (default 1), or with false when its time is over. */
  readonly settle: (isReady: boolean, count?: number) => void;
  readonly fail: (error: CordwoodError) => void;
}

/** A client in a line. */
export interface Waiter extends Omit<TakeRequest, 'waitMs' | 'waitedMs'> {
  readonly count: number;
  readonly sinceMs: number;
  /** See `workerOf`. */
  readonly worker: string;
  readonly dueMs: number;
  isOver: boolean;
}
