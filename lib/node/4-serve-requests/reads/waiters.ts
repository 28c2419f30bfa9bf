import { sessionIdIn } from '../../../../protocol/client/wait-ticket.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { namespaceOfRequest } from '../../../bytes/namespace-reader.ts';
import { FairShares } from '../../../util/fair-shares.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import { covers, neededFor } from '../../../machine/features.ts';
import type { Stock } from '../../../machine/state-machine.ts';
import type { CommandWaiters } from '../../../machine/work-context.ts';
import { type TakeRequest, type Waiter, WaiterLine } from './waiter-line.ts';
import { type Watch, Watchlist } from './watchlist.ts';
import { ANY_BUT_READS, Cause, type Causes } from '../../0-base/loop/cause.ts';

/** Most memory for clients that wait. Further clients are told to try again. */
const MAX_BYTES = 16 << 20;
/** Memory of a waiting client, besides the bytes of its request. */
const OVERHEAD_BYTES = 512;
/** Most lines that are checked in one turn, so that waiting clients do not slow down others. */
const LINES_PER_TURN = 1000;

type WaitersDeps = Pick<CommonDeps, 'core' | 'state' | 'wake'>;

/**
 * Clients that wait until there is something for their command to take, such as a value on an empty stack. They wait at
 * the leader, in one line for each source (`Stock.sourceName`). When something has come, the first client is called, and sends
 * its command like any other. So nothing waits in the log, and nothing is lost with a client that has vanished: another one is
 * called.
 */
export class Waiters {
  readonly #deps: WaitersDeps;
  readonly #lines = new Map<string, Watch<WaiterLine>>();
  readonly #byTopic = new Map<number | null, Set<WaiterLine>>();
  readonly #watchlist: Watchlist<WaiterLine>;
  readonly #byTicket = new Map<string, { readonly waiter: Waiter; readonly line: WaiterLine }>();
  readonly #byWorker = new Map<string, number>();
  /** By namespace. */
  readonly #bytes = new FairShares(MAX_BYTES, MAX_BYTES / 32);

  constructor(deps: WaitersDeps) {
    this.#deps = deps;
    this.#watchlist = new Watchlist(deps.state);
  }

  /** Number of waiting clients. */
  get count(): number {
    return this.#byTicket.size;
  }

  /** Returns how many clients wait with each command. */
  waiting(): CommandWaiters[] {
    return Array.from(this.#lines.values(), ({ item }) => item.waiting());
  }

  /** When a waiting client needs the next turn. */
  nextTurnMs(): number {
    return this.#deps.core.termCommitted ? this.#watchlist.nextMs : Infinity;
  }

  /**
   * Lets a client wait. Its request is settled in a turn, or a turn follows.
   *
   * @throws CordwoodError if it cannot wait here
   */
  wait(request: TakeRequest, nowMs: number): void {
    const { core, state, wake } = this.#deps;
    wake();
    if (core.role !== 'leader') throw notLeader();
    state.pager.bad.lastMissed = null;
    const stock = state.stock(request.command);
    if (stock === null) {
      // If the check met a bad page, let the client send its command, which reports the state of that page.
      const hasMissed = (state.pager.bad.lastMissed as unknown) !== null;
      // The pager has failed, so this node is about to hand over leadership.
      if (!hasMissed && state.pager.failure !== null) throw notLeader();
      // The state cannot read the command yet: this leader has not caught up, or it is the command that activates its level.
      // Sending it settles both.
      if (hasMissed || this.#needsHigherLevel(request.command)) {
        request.settle(true);
        return;
      }
      const message =
        'this command cannot wait, so it was not run: omit waitMs, or wait with pop({ waitMs }) or move on a stack, ' +
        'or with take({ waitMs }) on a queue. A custom state machine must contain that data type';
      throw new CordwoodError('UNSUPPORTED', message);
    }
    // A client asks again if it loses its connection, which this node may not have noticed. The earlier request would be
    // called first, in vain, and would take the ticket with it.
    this.leave(request.ticket);
    const namespace = namespaceOfRequest(request.command, 0, request.command.length);
    if (!this.#bytes.hasRoomFor(namespace))
      throw new CordwoodError('BUSY', 'too many clients are waiting in blocking take requests: retry later');
    const { command, waitMs, waitedMs, ticket, key, count = 1, isGone, settle, fail } = request;
    const watch = this.#lineOf(command, namespace, stock);
    const line = watch.item;
    const [sinceMs, dueMs] = [nowMs - waitedMs, nowMs + waitMs];
    const worker = workerOf(watch.topic, sessionIdIn(ticket) ?? 0);
    // Fields are listed because V8 executes a spread in its slow runtime, and each job of a stream has a
    // wait.
    const waiter = {
      command,
      ticket,
      key,
      count,
      isGone,
      settle,
      fail,
      sinceMs,
      dueMs,
      worker,
      isOver: false,
    };
    this.#countWait(worker, 1);
    line.add(waiter);
    this.#byTicket.set(ticket, { waiter, line });
    this.#bytes.add(namespace, bytesOf(request));
    watch.onChange();
  }

  /** Ends the wait of a client that has cancelled it. */
  leave(ticket: string): void {
    const found = this.#byTicket.get(ticket);
    if (found === undefined) return;
    found.line.leave(found.waiter);
    // Schedule a check of the line, which may be empty now.
    this.#lines.get(found.line.name)!.onChange();
    this.#deps.wake();
  }

  /** Whether there is a line for this topic. */
  has(topic: number): boolean {
    return this.#byTopic.has(topic);
  }

  /** Calls up to `count` clients for things that are not committed yet. Returns how many. */
  callEarly(topic: number, count: number, nowMs: number): number {
    if (!this.#deps.core.termCommitted) return 0;
    let called = 0;
    for (const line of this.#byTopic.get(topic) ?? []) {
      if (called === count) break;
      called += line.callEarly(count - called, nowMs);
      this.#lines.get(line.name)!.onChange();
    }
    return called;
  }

  /** Returns how many waits there are for a result of `workerOf`. */
  waitsOf(worker: string): number {
    return this.#byWorker.get(worker) ?? 0;
  }

  #countWait(worker: string, more: number): void {
    const waits = this.waitsOf(worker) + more;
    if (waits === 0) this.#byWorker.delete(worker);
    else this.#byWorker.set(worker, waits);
  }

  get wakesOn(): Causes {
    return this.#lines.size > 0 ? ANY_BUT_READS : Cause.wait;
  }

  /** Calls the clients that can take something now. Called after entries were applied. */
  turn(nowMs: number): void {
    if (this.#lines.size === 0) return;
    const { core, state, wake } = this.#deps;
    if (core.role !== 'leader') {
      this.refuseAll(notLeader());
      return;
    }
    // Until its first commit, a leader may not know of everything that was taken.
    if (!core.termCommitted) return;
    this.#watchlist.review(nowMs, LINES_PER_TURN, (line) => {
      const dueMs = line.look(state, nowMs);
      this.#watchlist.follow(this.#lines.get(line.name)!, line.hasStock);
      if (!line.isEmpty) return dueMs;
      this.#forget(line);
      return null;
    });
    if (this.#watchlist.isBehind) wake();
  }

  /** Ends the wait of all clients with this error. */
  refuseAll(error: CordwoodError): void {
    for (const line of this.#watchlist.clear()) line.refuseAll(error);
    this.#lines.clear();
    this.#byTopic.clear();
  }

  #needsHigherLevel(command: Uint8Array): boolean {
    const { features, machine } = this.#deps.state;
    try {
      const feature = machine.featureOf?.(command, 0, command.length) ?? null;
      return feature !== null && !neededFor(feature).every((each) => covers(features, each));
    } catch {
      return false;
    }
  }

  #lineOf(command: Uint8Array, namespace: string, { sourceName, taken }: Stock): Watch<WaiterLine> {
    const { state } = this.#deps;
    // The first character is beyond latin1, so the two kinds of names cannot collide.
    const name =
      sourceName === undefined
        ? Buffer.from(command.buffer, command.byteOffset, command.length).toString('latin1')
        : `\u0100${namespace}/${sourceName}`;
    let watch = this.#lines.get(name);
    if (watch !== undefined) return watch;
    const line = new WaiterLine(name, command, taken, (waiter) => {
      this.#byTicket.delete(waiter.ticket);
      this.#countWait(waiter.worker, -1);
      this.#bytes.add(namespace, -bytesOf(waiter));
    });
    const topic = state.topicOf(command, 0, command.length);
    this.#lines.set(name, (watch = this.#watchlist.add(line, topic, Infinity)));
    this.#byTopic.set(topic, (this.#byTopic.get(topic) ?? new Set<WaiterLine>()).add(line));
    return watch;
  }

  #forget(line: WaiterLine): void {
    const { topic } = this.#lines.get(line.name)!;
    const lines = this.#byTopic.get(topic)!;
    this.#lines.delete(line.name);
    if (lines.delete(line) && lines.size === 0) this.#byTopic.delete(topic);
  }
}

/** Returns what a worker's wait and its takes have in common. */
export function workerOf(topic: number | null, session: number): string {
  return `${topic} ${session}`;
}

function bytesOf({ command, key, ticket }: Waiter | TakeRequest): number {
  return command.length + key.length + ticket.length + OVERHEAD_BYTES;
}

function notLeader(): CordwoodError {
  return new CordwoodError('NOT_LEADER', 'this node is not the leader');
}
