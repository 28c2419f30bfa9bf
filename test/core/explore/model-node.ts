import { InvariantError } from '../../../lib/core/invariant.ts';
import { RaftCore } from '../../../lib/core/raft-core.ts';
import { endToReport } from '../../../lib/core/recovery/log-ends.ts';
import type { RecoveryStep } from '../../../lib/core/recovery/steps.ts';
import { ackOf, EntryKind, type Index, type NodeId } from '../../../lib/core/types.ts';
import { Entry, ENTRY_BYTES } from './entry.ts';
import type { Input, Receive } from './inputs.ts';
import { type Observation, Violation } from './invariants.ts';
import { afterLoss, afterStart, afterWrite, type Disk, endingOf, type Write } from './model-disk.ts';
import { nodesOf, type Scope } from './scope.ts';

const TIMEOUT_MS = 1000;

/** What outlasts a process. The counters stand for random numbers, which no later process repeats. */
export interface Lasting {
  readonly disk: Disk;
  readonly lastNonce: number;
  readonly lastToken: number;
}

export interface Output {
  readonly sent: Receive[];
  readonly observations: Observation[];
}

export function emptyNode(scope: Scope): Lasting {
  const { voters = [1, 2, 3], learners = [], copies } = scope;
  const members = nodesOf(scope).map((id) => ({ id, peerAddress: '' }));
  const log = Entry.origin({
    voters,
    learners,
    members,
    outgoing: [],
    learnersNext: [],
    ...(copies && { copies }),
  });
  const disk = { hardState: { term: 0, vote: 0 }, snapshot: log, log, damage: null, mark: 'none' } as const;
  return { disk, lastNonce: 0, lastToken: 0 };
}

/** The real core with the smallest possible driver, which stores and sends what the core asks for and decides nothing. */
export class ModelNode {
  readonly id: NodeId;
  core!: RaftCore;
  log!: Entry;
  /** What this process was started with. Replaying its inputs from there gives the same node again. */
  started!: Lasting;
  readonly #scope: Scope;
  readonly #others: readonly NodeId[];
  readonly #hasSlowDisk: boolean;
  #disk!: Disk;
  #lastNonce = 0;
  #lastToken = 0;
  #writes: Write[] = [];
  #installing: { readonly snapshot: Entry; readonly isRewind: boolean } | null = null;
  #step: RecoveryStep | null = null;
  /** The logs whose ends the members have reported, by member. */
  #reported: Record<NodeId, Entry> = {};
  #rebuilding: Entry | null = null;
  #output: Output = { sent: [], observations: [] };

  constructor(scope: Scope, id: NodeId, lasting: Lasting) {
    this.id = id;
    this.#scope = scope;
    this.#others = nodesOf(scope).filter((other) => other !== id);
    this.#hasSlowDisk = scope.slowDisks?.includes(id) ?? false;
    this.#lastNonce = lasting.lastNonce;
    this.#lastToken = lasting.lastToken;
    this.#start(lasting.disk);
  }

  /** The state outside the core. */
  get key(): string {
    const recovery = [this.#step, this.#reported, this.#rebuilding, this.#lastNonce];
    return JSON.stringify([
      this.id,
      this.log,
      this.#disk,
      this.#writes,
      this.#installing,
      this.#lastToken,
      recovery,
    ]);
  }

  /** The inputs that need no cause from outside. */
  get ownInputs(): Input[] {
    const { core } = this;
    const step = this.#step?.kind;
    const inputs: Input[] = [];
    if (this.#writes.length > 0) inputs.push({ kind: 'sync' });
    if (this.#installing !== null) inputs.push({ kind: 'install' });
    if (step === 'mark' || (step === 'unmark' && !this.#scope.keepsMark)) inputs.push({ kind: step });
    if (this.#rebuilding !== null) inputs.push({ kind: 'rebuild' });
    else {
      if (this.#logToRebuild() !== null)
        inputs.push({ kind: this.#hasSlowDisk ? 'beginRebuild' : 'rebuild' });
      if (core.state.quarantine?.keepsLog === true && core.leader !== 0)
        inputs.push({ kind: 'abandonRepair' });
    }
    if (core.quarantined && core.leader !== 0) inputs.push({ kind: 'timeout' });
    return inputs;
  }

  get asksMembers(): boolean {
    return ['ask', 'inDoubt', 'behind'].includes(this.#step?.kind ?? '');
  }

  /** The answer to a member that asks where this log ends. It waits for the queued writes, and is null until then. */
  get report(): Input | null {
    if (this.#writes.length > 0) return null;
    const disk = afterStart(this.#disk);
    const isDamaged = disk.damage !== null;
    const { index, term } = isDamaged ? disk.snapshot : disk.log;
    const end = endToReport({ mark: disk.mark, isDamaged, last: { index, term }, ending: endingOf(disk) });
    return { kind: 'report', from: this.id, report: { ...end, term: this.core.term }, log: disk.log };
  }

  /** Each tail of the log on disk, for another node to adopt. */
  get offers(): Input[] {
    const last = this.#disk.log;
    return last.metasAfter(0).map((_, prevIndex) => ({ kind: 'adopt', from: this.id, prevIndex, last }));
  }

  /**
   * Runs one turn.
   *
   * @throws Violation
   */
  handle(input: Input): Output {
    const { core } = this;
    const { commitIndex } = core;
    const output = (this.#output = { sent: [], observations: [] } as Output);
    try {
      this.#apply(input);
      if (this.core === core) this.#finishTurn();
    } catch (error) {
      throw error instanceof InvariantError ? new Violation('assertion of the core', error.message) : error;
    }
    if (this.core === core && core.commitIndex > commitIndex) {
      output.observations.unshift({
        kind: 'committed',
        term: core.term,
        entry: this.log.at(core.commitIndex),
      });
      if (input.kind === 'receive' && core.role !== 'leader') this.#checkFollowerCommit(input.amendment);
    }
    return output;
  }

  toString(): string {
    const { core, log } = this;
    const disk = this.#disk;
    return [
      `${core.role} in term ${core.term}`,
      `log ${String(log)}`,
      `commit ${core.commitIndex}`,
      core.prevIndex > 0 && `snapshot ${core.prevIndex}`,
      disk.damage !== null && `damaged log ${String(disk.log)}`,
      this.#writes.length > 0 && `queued writes ${this.#writes.length}`,
      core.quarantined && `in quarantine (${this.#step?.kind ?? 'waiting'})`,
    ]
      .filter(Boolean)
      .join(', ');
  }

  #start(found: Disk): void {
    const disk = (this.#disk = afterStart(found));
    const { hardState, snapshot, damage, mark } = disk;
    this.started = { disk, lastNonce: this.#lastNonce, lastToken: this.#lastToken };
    this.log = damage === null ? disk.log : snapshot;
    this.#writes = [];
    this.#reported = {};
    this.#installing = this.#rebuilding = null;
    const options = {
      id: this.id,
      heartbeatMs: TIMEOUT_MS / 10,
      electionTimeoutMs: TIMEOUT_MS,
      lostLeaderDelayMs: 8,
      maxMessageBytes: this.#scope.splitsAppends ? 1 : Infinity,
      maxInflightMessages: this.#scope.hasNarrowWindow ? 1 : Infinity,
      maxInflightBytes: Infinity,
      minRoundGapMs: this.#scope.overlapsRounds ? 0 : Infinity,
      emptyEntryBytes: ENTRY_BYTES,
      seed: 1,
    };
    this.core = new RaftCore(options, {
      ...this.log.asStoredLog(snapshot.index),
      hardState,
      snapshot: snapshot.index > 0 ? snapshot.asSnapshot() : null,
      bootstrap: snapshot.at(0).configAt.config,
      nowMs: 0,
    });
    if (damage !== null || mark !== 'none')
      this.core.enterQuarantine({
        nonce: ++this.#lastNonce,
        isDamaged: damage !== null,
        ending: endingOf(disk),
        lacksOnlyVotes: mark === 'votes',
        reachedTerm: disk.reachedTerm,
        config: disk.log.configAt.config,
      });
    this.#finishTurn();
  }

  // oxlint-disable-next-line complexity -- It has one short case for each input, which a split would only scatter.
  #apply(input: Input): unknown {
    const { core } = this;
    switch (input.kind) {
      case 'receive':
        return this.#receive(input);
      case 'campaign':
        core.stepDown();
        return core.receive(0, { kind: 'timeoutNow', term: core.term });
      case 'wait':
      case 'timeout':
        core.clock(core.state.nowMs + 10 * TIMEOUT_MS);
        return input.kind === 'timeout' && core.tick();
      case 'write':
        if (core.propose(ENTRY_BYTES) !== 0)
          this.log = this.log.followedBy(this.id, core.term, EntryKind.batch, null);
        return;
      case 'read':
        if (core.quarantined || core.leader === 0) return;
        this.#output.observations.push({ kind: 'readBegan', read: `${this.id}.${++this.#lastToken}` });
        return core.readIndex(this.#lastToken);
      case 'change':
        return core.proposeConfig(input.target, core.configIndex);
      case 'amend':
        return (
          input.index <= core.commitIndex && core.proposeAmendment({ index: input.index, outcome: null })
        );
      case 'heartbeat':
        return core.peerReached(input.peer);
      case 'disconnect':
        core.peerLost(input.peer);
        return core.snapshotFinished(input.peer);
      case 'snapshot':
        if (core.installing || core.quarantined || core.commitIndex > core.durableIndex) return;
        this.#storeSnapshot(this.log.at(core.commitIndex));
        return core.compact(core.commitIndex);
      case 'shortcut':
        return (
          core.role === 'leader' &&
          this.#send(input.peer, { kind: 'snapshot', term: core.term, isShortcut: true })
        );
      case 'rewind':
        return input.index <= core.commitIndex && this.#beginInstall(this.log.at(input.index), true);
      case 'install': {
        const { snapshot, isRewind } = this.#installing!;
        core.snapshotInstalled(isRewind);
        if (!this.log.contains(snapshot)) this.log = snapshot;
        return (this.#installing = null);
      }
      case 'sync':
        return this.#sync();
      case 'crash':
        return this.#start(this.#disk);
      case 'lose': {
        const disk = afterLoss(afterStart(this.#disk), input.loss, input.entries);
        return disk !== null && this.#start(disk);
      }
      case 'report':
        if (input.report.end !== null) this.#reported[input.from] = input.log;
        return core.endReported(input.from, input.report);
      case 'mark':
        this.#disk = { ...this.#disk, mark: 'entries' };
        return core.enterQuarantine({ nonce: ++this.#lastNonce });
      case 'unmark':
        this.#disk = { ...this.#disk, mark: 'none' };
        return core.markCleared();
      case 'abandonRepair':
        return core.abandonRepair();
      case 'beginRebuild':
        return (this.#rebuilding = this.#logToRebuild());
      case 'rebuild':
        this.log = this.#rebuilding ?? this.#logToRebuild()!;
        this.#rebuilding = null;
        if (core.installing || core.prevIndex > this.log.index || this.#disk.damage === null)
          throw new Violation('damaged log untouched', 'the log was replaced while it was being rebuilt');
        this.#disk = { ...this.#disk, log: this.log, damage: null };
        return core.logRebuilt(this.log.asStoredLog(core.prevIndex));
      case 'adopt': {
        const { prevIndex, last } = input;
        const fields = {
          term: last.term,
          prevIndex,
          prevTerm: last.at(prevIndex).term,
          commit: 0,
          last: last.index,
        };
        return this.#take(
          last,
          core.adopt({ kind: 'append', ...fields, entries: last.metasAfter(prevIndex) }),
        );
      }
    }
  }

  #receive({ from, message, last }: Receive): void {
    const { core } = this;
    if (message.kind === 'append')
      this.#take(last!, core.receive(from, { ...message, entries: last!.metasAfter(message.prevIndex) }));
    else if (message.kind !== 'snapshot') core.receive(from, message);
    else {
      core.snapshotTraffic(from, message.term);
      this.#storeSnapshot(last!);
      this.#beginInstall(last!, false, message.isShortcut);
    }
  }

  #beginInstall(snapshot: Entry, isRewind: boolean, replacesState = isRewind): void {
    if (this.core.beginInstall(snapshot.asSnapshot(), replacesState))
      this.#installing = { snapshot, isRewind };
  }

  /** Replaces the log from `first` on with the entries up to `last`, unless `first` is 0. */
  #take(last: Entry, first: Index): void {
    if (first === 0) return;
    if (!this.log.contains(last.at(first - 1)))
      throw new Violation(
        'log matching',
        `entry ${first} of ${String(last)} is put into the log ${String(this.log)}`,
      );
    this.log = last;
  }

  #storeSnapshot(snapshot: Entry): void {
    if (snapshot.index > this.#disk.snapshot.index) this.#disk = { ...this.#disk, snapshot };
  }

  /** Assumes that the entries can be fetched. If nobody has them, a real node waits, as this one does without the input. */
  #logToRebuild(): Entry | null {
    if (this.#step?.kind !== 'rebuild') return null;
    const { index, term } = this.#step.end;
    const logs = [this.#disk.log, ...Object.values(this.#reported)];
    const end = logs.find((log) => log.history[index]?.term === term)?.at(index);
    return end !== undefined && index >= this.core.prevIndex ? end : null;
  }

  #sync(): void {
    const ticket = this.core.state.nextTicket - this.#writes.length;
    const write = this.#writes.shift()!;
    const { ack } = write;
    this.#disk = afterWrite(this.#disk, write);
    if (ack !== null) this.#send(ack.to, ackOf(ack.term, ack.match));
    this.core.durable(ticket, ack === null ? 0 : ticket);
  }

  #finishTurn(): void {
    const { core } = this;
    for (;;) {
      core.settle();
      if (this.#rebuilding === null) core.keepDamagedLog(true);
      this.#step = core.recover(this.#others);
      this.#drain();
      if (this.#hasSlowDisk || this.#writes.length === 0) break;
      this.#sync();
    }
    if (!core.quarantined) this.#reported = {};
  }

  #drain(): void {
    const { observations } = this.#output;
    const { created, persist, messages, snapshots, reads, failedReads } = this.core.drain();
    for (const { term, kind, config } of created) {
      this.log = this.log.followedBy(this.id, term, kind, config);
      if (kind === EntryKind.noop) observations.push({ kind: 'elected', term });
    }
    this.#checkLog();
    if (persist !== null)
      this.#writes.push({
        hardState: persist.hardState,
        resetTo: persist.resetTo && this.log.at(persist.resetTo.index),
        last: persist.first === 0 ? null : this.log.at(persist.last),
        ack: this.#scope.logAcks ? persist.ack : null,
      });
    for (const { to, message } of messages) this.#send(to, message);
    for (const to of snapshots) this.#send(to, { kind: 'snapshot', term: this.core.term });
    for (const { token, index } of [...reads, ...failedReads.map((token) => ({ token, index: null }))])
      observations.push({ kind: 'readEnded', read: `${this.id}.${token}`, index });
  }

  #send(to: NodeId, sent: Receive['message']): void {
    const { log } = this;
    // The time would make equal messages differ. It is not 0, because an ack with 0 comes from a node in quarantine.
    const message = sent.kind === 'heartbeat' ? { ...sent, sentAtMs: 1 } : sent;
    if (message.kind === 'append' && log.at(message.prevIndex).term !== message.prevTerm)
      throw new Violation(
        'log matching',
        `an append says that entry ${message.prevIndex} has term ${message.prevTerm}`,
      );
    // A report that has waited for a write may leave after the log was rebuilt, when nothing is lost any more.
    const isUnmarked = this.core.quarantined && this.#disk.mark === 'none' && this.#disk.damage === null;
    if (message.kind === 'lostLog' && isUnmarked)
      throw new Violation('mark before report', 'the leader is told of a loss that a restart would forget');
    const last =
      message.kind === 'append'
        ? log.at(message.last)
        : message.kind === 'snapshot'
          ? this.#disk.snapshot
          : null;
    const amendment = 'commit' in message ? log.history.findLast(({ meta }) => meta.config?.amendment) : null;
    this.#output.sent.push({
      kind: 'receive',
      from: this.id,
      to,
      message,
      last,
      amendment: amendment ?? null,
    });
  }

  #checkLog(): void {
    const { core, log } = this;
    const differs = log.history.some(
      ({ index, term }) => index >= core.prevIndex && core.termAt(index) !== term,
    );
    if (differs || core.lastIndex !== log.index)
      throw new Violation(
        'log matching',
        `the core has ${core.lastIndex} entries, which are not those in ${String(log)}`,
      );
    if (core.configIndex !== log.configAt.index)
      throw new Violation(
        'configuration in force',
        `the core uses that of entry ${core.configIndex}, but the newest is in entry ${log.configAt.index}`,
      );
  }

  #checkFollowerCommit(amendment: Entry | null): void {
    const { commitIndex, verifiedIndex } = this.core.state;
    if (commitIndex > verifiedIndex)
      throw new Violation(
        'comparison before commit',
        `entry ${commitIndex} was not compared with the leader's`,
      );
    for (const entry of amendment?.history ?? []) {
      const amended = entry.meta.config?.amendment?.index ?? Infinity;
      if (commitIndex >= amended && !this.log.contains(entry))
        throw new Violation(
          'amendment before commit',
          `entry ${amended} is committed without entry ${entry.index}`,
        );
    }
  }
}
