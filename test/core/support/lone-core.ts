import type { RaftCore } from '../../../lib/core/raft-core.ts';
import type { EndReport } from '../../../lib/core/recovery/log-ends.ts';
import type { Loss } from '../../../lib/core/recovery/quarantine.ts';
import type { RecoveryStep } from '../../../lib/core/recovery/steps.ts';
import type { CoreInit, CoreOptions } from '../../../lib/core/state.ts';
import {
  ackOf,
  type Append,
  type Config,
  type Message,
  type NodeId,
  type SnapshotMeta,
  type Term,
  type VoteRequest,
} from '../../../lib/core/types.ts';
import { T, Trio } from './trio.ts';

export const THREE: Config = { voters: [1, 2, 3], outgoing: [], learners: [], learnersNext: [], members: [] };

/** Node 2 of three, just restarted in term 1 with two entries of that term. The test plays nodes 1 and 3. */
export class LoneCore {
  readonly core: RaftCore;

  constructor(options: Partial<CoreOptions> = {}, found: Partial<CoreInit> = {}) {
    const log = { termRuns: [{ first: 1, term: 1 }], lastIndex: 2, sizes: [40, 40] };
    this.core = new Trio(false, options).start(2, false, {
      hardState: { term: 1, vote: 0 },
      ...log,
      ...found,
    });
  }

  get state(): RaftCore['state'] {
    return this.core.state;
  }

  do(action: (core: RaftCore) => unknown): this {
    action(this.core);
    return this;
  }

  /** Moves the clock, without running timeouts. */
  wait(ms: number): this {
    return this.do((core) => core.clock(this.state.nowMs + ms));
  }

  tick(ms = 0): this {
    return this.wait(ms).do((core) => core.tick());
  }

  /** Completes all writes, and returns the messages that have left. */
  sent(): (Message & { to: NodeId })[] {
    const { core } = this;
    core.settle();
    const { messages, persist } = core.drain();
    if (persist) core.durable(persist.ticket);
    return [...messages.map(({ to, message }) => ({ ...message, to })), ...(persist ? this.sent() : [])];
  }

  flush(): this {
    return this.do(() => this.sent());
  }

  /** Whether a message with these fields leaves. */
  sends(fields: Partial<Message> & { to?: NodeId }): boolean {
    return this.sent().some((m) =>
      Object.entries(fields).every(([key, value]) => Reflect.get(m, key) === value),
    );
  }

  hear(from: NodeId, message: Message): this {
    return this.do((core) => core.receive(from, message));
  }

  // --- messages -----------------------------------------------------------------------------------------------------

  heartbeat(term: Term = this.core.term, restMs = 0): this {
    return this.hear(1, { kind: 'heartbeat', term, commit: 0, readSeq: 0, sentAtMs: 0, restMs });
  }

  heartbeatAck(from: NodeId, sentAtMs: number = this.state.nowMs, readSeq = 0): this {
    return this.hear(from, { kind: 'heartbeatAck', term: this.core.term, readSeq, sentAtMs });
  }

  /** Node 1 sends entries of these terms, by default after the last one here. */
  append(terms: readonly Term[], fields: Partial<Append> = {}): this {
    const { prevIndex = this.core.lastIndex } = fields;
    const entries = appendOf(prevIndex, this.core.termAt(prevIndex), terms);
    return this.hear(1, { ...entries, term: this.core.term, ...fields });
  }

  ack(from: NodeId, match: number = this.core.lastIndex): this {
    return this.hear(from, ackOf(this.core.term, match));
  }

  reject(from: NodeId, prevIndex: number): this {
    return this.hear(from, { ...ackOf(this.core.term, 0), rejected: true, prevIndex });
  }

  vote(from: NodeId, granted: boolean, pre = false, term: Term = this.core.term): this {
    return this.hear(from, { kind: 'voteResponse', term, pre, granted });
  }

  /** Learns of a later term, and of no leader. */
  hearOfTerm(term: Term): this {
    return this.vote(3, false, false, term);
  }

  lostLog(from: NodeId): this {
    return this.hear(from, { kind: 'lostLog', term: this.core.term, nonce: 7 });
  }

  refetch(index: number, nonce = 7, from = 1): this {
    return this.hear(from, { kind: 'refetch', term: this.core.term, nonce, index });
  }

  /** A node asks for a vote, by default in the next term and with an equal log. */
  ask(fields: Partial<VoteRequest> = {}, from = 3): this {
    const { lastIndex, lastTerm } = this.state.log;
    const term = this.core.term + 1;
    return this.hear(from, {
      kind: 'voteRequest',
      term,
      pre: false,
      transfer: false,
      lastIndex,
      lastTerm,
      ...fields,
    });
  }

  grants(fields: Partial<VoteRequest> = {}): boolean {
    return this.flush().ask(fields).sends({ kind: 'voteResponse', granted: true });
  }

  // --- situations ---------------------------------------------------------------------------------------------------

  /** Follows node 1, which has verified the whole log. */
  follow(): this {
    return this.append([]).flush();
  }

  /** Misses its leader, and asks for pre-votes. */
  timeOut(): this {
    return this.tick(2 * T);
  }

  /** Becomes a candidate in the next term. */
  campaign(): this {
    return this.timeOut()
      .vote(3, true, true, this.core.term + 1)
      .flush();
  }

  /** Wins the next term, and has committed nothing in it. */
  win(): this {
    return this.campaign().vote(3, true).flush();
  }

  /** Leads the next term, and both followers have everything. */
  lead(): this {
    return this.win().ack(1).ack(3).tick().flush();
  }

  propose(sizeBytes = 40): this {
    return this.do((core) => core.propose(sizeBytes));
  }

  /** Begins a change of the voters. */
  change(voters: readonly NodeId[]): this {
    return this.do((core) =>
      core.proposeConfig({ voters, learners: [], members: [] }, core.configIndex),
    ).flush();
  }

  /** Begins to install a snapshot. */
  install(index = 9, term = 1): this {
    return this.do((core) => core.beginInstall(snapshotAt(index, term)));
  }

  installed(): this {
    return this.do((core) => core.snapshotInstalled());
  }

  quarantine(loss: Partial<Loss> = {}): this {
    return this.do((core) => core.enterQuarantine({ nonce: 7, ...loss }));
  }

  /** Returns what the core wants done about its quarantine, without completing any write. */
  step(): RecoveryStep | null {
    return this.core.recover([1, 3]);
  }

  /** A member says where its log ends, by default where the log of this node ended at its start. */
  report(from: NodeId, fields: Partial<EndReport> = {}): this {
    return this.do((core) =>
      core.endReported(from, { end: { index: 2, term: 1 }, isExact: true, term: 1, ...fields }),
    );
  }
}

export function snapshotAt(index: number, term: Term): SnapshotMeta {
  return { index, term, config: THREE, configIndex: 0 };
}

export function appendOf(prevIndex: number, prevTerm: Term, terms: readonly Term[]): Append {
  const entries = terms.map((term) => ({ term, kind: 0 as const, sizeBytes: 40 }));
  const last = prevIndex + terms.length;
  return { kind: 'append', term: terms.at(-1) ?? prevTerm, prevIndex, prevTerm, commit: 0, last, entries };
}
