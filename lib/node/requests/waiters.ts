import { CordwoodError } from '../../../protocol/errors.ts';
import type { ReplicatedState } from '../../machine/sessions/replicated-state.ts';
import type { CommonDeps } from '../common-deps.ts';
import type { CommandWaiters } from '../../machine/work-report.ts';

/** Most memory for clients that wait. Further clients are told to try again. */
const MAX_BYTES = 16 << 20;
/** Memory of a waiting client, besides the bytes of its request. */
const OVERHEAD_BYTES = 512;
/** Most lines that are checked in one turn, so that waiting clients do not slow down others. */
const LINES_PER_TURN = 1000;

type WaitersDeps = Pick<CommonDeps, 'core' | 'state' | 'wake'>;

/**
 * Clients that wait until there is something for their command to take, such as a value on an empty stack. They wait at
 * the leader, in one line for each command. When something has come, the first client is called, and sends its command
 * like any other. So nothing waits in the log, and nothing is lost with a client that has vanished: another one is
 * called.
 */
export class Waiters {
  readonly #deps: WaitersDeps;
  readonly #lines = new Map<string, WaiterLine>();
  readonly #byTicket = new Map<string, { readonly waiter: Waiter; readonly line: WaiterLine }>();
  /** Lines that have not been checked yet. */
  #unseen: WaiterLine[] = [];
  #seenIndex = -1;
  #dueMs = Infinity;
  #bytes = 0;

  constructor(deps: WaitersDeps) {
    this.#deps = deps;
  }

  /** Number of waiting clients. */
  get count(): number {
    return this.#byTicket.size;
  }

  /** Returns how many clients wait with each command. */
  waiting(): CommandWaiters[] {
    return Array.from(this.#lines.values(), (line) => line.waiting());
  }

  /** When a waiting client needs the next turn. */
  get nextMs(): number {
    return this.#deps.core.termCommitted ? this.#dueMs : Infinity;
  }

  /** Resolves to true when the client can take something, or to false when its time is over. */
  wait(request: TakeRequest, nowMs: number): Promise<boolean> {
    const { core, state, wake } = this.#deps;
    if (core.role !== 'leader') return Promise.reject(notLeader());
    if (state.stock(request.command) === null) {
      const message = 'clients cannot wait for what this command takes';
      return Promise.reject(new CordwoodError('UNSUPPORTED', message));
    }
    // A client asks again if it loses its connection, which this node may not have noticed. The earlier request would be
    // called first, in vain, and would take the ticket with it.
    this.leave(request.ticket);
    if (this.#bytes > MAX_BYTES)
      return Promise.reject(new CordwoodError('BUSY', 'too many clients wait for something to take'));
    return new Promise((resolve, reject) => {
      const line = this.#lineOf(request.command);
      const sinceMs = nowMs - request.waitedMs;
      const dueMs = nowMs + request.waitMs;
      const waiter = { ...request, sinceMs, dueMs, settle: resolve, fail: reject, isOver: false };
      line.add(waiter);
      this.#byTicket.set(request.ticket, { waiter, line });
      this.#bytes += bytesOf(request);
      this.#seenIndex = -1;
      wake();
    });
  }

  /** Ends the wait of a client that has cancelled it. */
  leave(ticket: string): void {
    const found = this.#byTicket.get(ticket);
    found?.line.leave(found.waiter);
  }

  /** Calls the clients that can take something now. Called in each turn, after entries were applied. */
  turn(nowMs: number): void {
    if (this.#lines.size === 0) return;
    const { core, state, wake } = this.#deps;
    if (core.role !== 'leader') {
      this.refuseAll(notLeader());
      return;
    }
    // Before that, this node may not know of everything that was taken.
    if (!core.termCommitted) return;
    if (this.#unseen.length === 0 && (state.appliedIndex !== this.#seenIndex || nowMs >= this.#dueMs)) {
      this.#seenIndex = state.appliedIndex;
      this.#dueMs = Infinity;
      this.#unseen = [...this.#lines.values()];
    }
    for (const line of this.#unseen.splice(-LINES_PER_TURN)) {
      const dueMs = line.look(state, nowMs);
      // Without any line, no later turn would clear the due time.
      if (line.isEmpty) this.#lines.delete(line.name);
      else this.#dueMs = Math.min(this.#dueMs, dueMs);
    }
    if (this.#unseen.length > 0 || state.appliedIndex !== this.#seenIndex) wake();
  }

  /** Ends the wait of all clients with this error. */
  refuseAll(error: CordwoodError): void {
    for (const line of this.#lines.values()) line.refuseAll(error);
    this.#lines.clear();
    this.#unseen = [];
    this.#dueMs = Infinity;
  }

  #lineOf(command: Uint8Array): WaiterLine {
    const name = Buffer.from(command).toString('latin1');
    let line = this.#lines.get(name);
    if (line === undefined) {
      const taken = this.#deps.state.stock(command)?.taken ?? 0;
      line = new WaiterLine(name, command, taken, (waiter) => {
        this.#byTicket.delete(waiter.ticket);
        this.#bytes -= bytesOf(waiter);
      });
      this.#lines.set(name, line);
    }
    return line;
  }
}

function bytesOf({ command, key, ticket }: TakeRequest): number {
  return command.length + key.length + ticket.length + OVERHEAD_BYTES;
}

function notLeader(): CordwoodError {
  return new CordwoodError('NOT_LEADER', 'this node does not lead');
}

/** How long a client that was called may take to send its command before the next one is called, too. */
const CALL_MS = 500;

/** The clients that wait for something that one command can take, in the order in which they came. */
class WaiterLine {
  /** The command's bytes as latin1. */
  readonly name: string;
  readonly #command: Uint8Array;
  readonly #left: (waiter: Waiter) => void;
  #waiters: Waiter[] = [];
  /** The clients that were called and have not taken anything yet: the times after which they count as gone. */
  #called: number[] = [];
  /**
   * Number of called clients in a row that did not take anything. This many additional clients are called at a time.
   * Otherwise, a value would stay untaken for a long time while many clients that have vanished are called one by one.
   */
  #missed = 0;
  #taken: number;
  /** Number of clients in `#waiters` that have cancelled their wait. */
  #leavers = 0;
  /** The number of things to take at the last check, and when the next check is due even if nothing has changed. */
  #ready = 0;
  #nextMs = -Infinity;

  /** `left` is called with each client that does not wait any more. */
  constructor(name: string, command: Uint8Array, taken: number, left: (waiter: Waiter) => void) {
    this.name = name;
    this.#command = command;
    this.#taken = taken;
    this.#left = left;
  }

  get isEmpty(): boolean {
    return this.#waiters.length === 0 && this.#called.length === 0;
  }

  waiting(): CommandWaiters {
    const count = this.#waiters.filter((waiter) => !waiter.isOver && !waiter.isGone()).length;
    return { command: this.#command, count: count + this.#called.length };
  }

  /** Adds a client after those that have waited longer. */
  add(waiter: Waiter): void {
    let place = this.#waiters.length;
    while (place > 0 && this.#waiters[place - 1]!.sinceMs > waiter.sinceMs) place--;
    this.#waiters.splice(place, 0, waiter);
    this.#nextMs = -Infinity;
  }

  leave(waiter: Waiter): void {
    this.#end(waiter);
    waiter.settle(false);
    // Ten thousand clients can leave at once, and a search for each would take too long.
    if (++this.#leavers * 2 > this.#waiters.length) this.#forgetLeavers();
  }

  refuseAll(error: CordwoodError): void {
    this.#forgetLeavers();
    for (const waiter of this.#waiters) {
      this.#end(waiter);
      waiter.fail(error);
    }
    this.#waiters = [];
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
    this.#nextMs = this.#waiters.reduce((next, { dueMs }) => Math.min(next, dueMs), calledMs);
    return this.#nextMs;
  }

  #call(state: Pick<ReplicatedState, 'knowsKey'>, nowMs: number): void {
    let free = this.#ready === 0 ? 0 : this.#ready - this.#called.length + this.#missed;
    this.#waiters = this.#waiters.filter((waiter) => {
      let isReady = !waiter.isGone() && waiter.key !== '' && state.knowsKey(waiter.key);
      if (!isReady && free > 0 && !waiter.isGone()) {
        free--;
        this.#called.push(nowMs + CALL_MS);
        isReady = true;
      }
      if (!isReady && !waiter.isGone() && waiter.dueMs > nowMs) return true;
      this.#end(waiter);
      waiter.settle(isReady);
      return false;
    });
  }

  #forgetLeavers(): void {
    if (this.#leavers > 0) this.#waiters = this.#waiters.filter(({ isOver }) => !isOver);
    this.#leavers = 0;
  }

  #end(waiter: Waiter): void {
    waiter.isOver = true;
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
  /** Whether the client has disconnected. */
  readonly isGone: () => boolean;
}

/** A client in a line. */
interface Waiter extends TakeRequest {
  readonly sinceMs: number;
  readonly dueMs: number;
  /** Tells the client whether it can take something now, or that its time is over. */
  readonly settle: (isReady: boolean) => void;
  readonly fail: (error: CordwoodError) => void;
  isOver: boolean;
}
