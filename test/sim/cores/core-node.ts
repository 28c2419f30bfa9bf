import { resetElectionTimer } from '../../../lib/core/elections/election.ts';
import { RaftCore } from '../../../lib/core/raft-core.ts';
import type { CoreOptions } from '../../../lib/core/state.ts';
import {
  type Config,
  EntryKind,
  type Index,
  type Message,
  type NodeId,
  type SnapshotMeta,
  type Term,
} from '../../../lib/core/types.ts';
import { fail } from '../../../lib/testing/checks/core-checker.ts';
import { ModelLog, type ModelEntry } from '../../../lib/testing/checks/model-log.ts';
import { CoreDisk } from './core-disk.ts';
import { CoreRecovery } from './core-recovery.ts';
import { metasOf, type Packet } from './packet.ts';
import { ReadWitnesses } from './read-witnesses.ts';
import type { AckOffer, Effects } from '../../../lib/core/effects.ts';
import { SimClock } from '../../../lib/testing/sim-clock.ts';
import type { World } from '../../../lib/testing/world.ts';

/** What a cluster provides to its nodes; `CoreCluster` implements it. */
export interface CoreWorld extends World<CoreNode> {
  nextEntryId(): number;
  nextToken(): number;
  send(from: CoreNode, to: NodeId, packet: Packet): void;
  sendSnapshot(from: CoreNode, to: NodeId): void;
  /** Lets the log of `node` send an ack to the leader; returns false if it cannot this time. */
  ackByLog(node: CoreNode, ack: AckOffer): boolean;
  /** Called when `receiver` has finished processing the snapshot that `sender` has sent. */
  snapshotDone(receiver: CoreNode, sender: NodeId): void;
}

/** One core with a minimal driver: a simple model of its log, a disk, and a clock of its own. */
export class CoreNode {
  readonly id: NodeId;
  readonly disk: CoreDisk = new CoreDisk();
  readonly #cluster: CoreWorld;
  readonly #bootstrap: Config;
  core!: RaftCore;
  recovery!: CoreRecovery;
  log: ModelLog = new ModelLog();
  up = false;
  paused = false;
  /** Number of starts so far. Messages and events for an earlier one are not delivered. */
  incarnation = 0;
  applied: Index = 0;
  #clock!: SimClock;
  inbox: { readonly from: NodeId; readonly packet: Packet; readonly lastToken: number }[] = [];
  #actions: (() => void)[] = [];
  #durableTicket = 0;
  #ackedTicket = 0;
  /** Whether the end of a write causes a turn. */
  #announces = true;
  #turnPlanned = false;
  #tickAtMs = Infinity;
  #lastTerm: Term = 0;
  #lastCommit: Index = 0;
  #wasLeader = false;
  /** The end of the log after the last turn. A message of this turn may be older than the entries after it. */
  #drainedIndex: Index = 0;
  #lastConfig!: Config;
  #reads = new Set<number>();
  readonly #witnesses = new ReadWitnesses();

  constructor(cluster: CoreWorld, id: NodeId, bootstrap: Config) {
    this.#cluster = cluster;
    this.id = id;
    this.#bootstrap = bootstrap;
  }

  peer(id: NodeId): CoreNode | undefined {
    return this.#cluster.node(id);
  }

  get tainted(): boolean {
    return this.disk.damage !== null;
  }

  get running(): boolean {
    return this.up && !this.paused;
  }

  start(options: Omit<CoreOptions, 'id' | 'seed'>): void {
    const { events, random, clockDrift } = this.#cluster;
    this.#clock = new SimClock(events, random, clockDrift);
    const { disk } = this;
    const init = disk.recover(this.#bootstrap, this.#clock.now());
    this.log = disk.log.clone();
    const before = this.incarnation === 0 ? 0 : disk.hardState.term;
    this.core = new RaftCore({ ...options, id: this.id, seed: random.next() * 2 ** 32 }, init);
    this.incarnation++;
    this.recovery = new CoreRecovery(this, this.#cluster, this.#bootstrap);
    this.up = true;
    this.paused = false;
    this.inbox = [];
    this.#actions = [];
    this.#durableTicket = 0;
    this.#ackedTicket = 0;
    this.#announces = true;
    this.#turnPlanned = false;
    this.#tickAtMs = Infinity;
    if (this.core.term < before)
      fail(this, `started in term ${this.core.term}, but the durable term was ${before}`);
    this.#lastTerm = this.core.term;
    this.#lastCommit = this.core.commitIndex;
    this.#wasLeader = false;
    this.#lastConfig = this.core.config;
    this.applied = disk.snapshot?.index ?? 0;
    this.#cluster.checker.checkLog(this);
    this.planTurn(0);
  }

  /** Offers the core the entries of `source` after `prevIndex`, which no leader has sent. */
  adopt(source: ModelLog, prevIndex: Index): void {
    const { lastIndex: last, lastTerm: term } = source;
    const entries = source.slice(prevIndex + 1, last);
    const may = this.core.mayAdopt({ index: last, term });
    const fields = { term, prevIndex, prevTerm: source.termAt(prevIndex), commit: last, last };
    const first = this.core.adopt({ kind: 'append', ...fields, entries: metasOf(entries) });
    if (first === 0) return;
    this.#cluster.trace(`${this.id} adopts ${first}…${last}/${term}`);
    if (!may) fail(this, 'adopts a log that it may not');
    this.#take(entries, first);
  }

  /** Goes back to its own snapshot and applies the log again, as after a command that has met a damaged page. */
  rewind(): void {
    const { core } = this;
    const meta = this.disk.snapshot;
    // See `Rewind.reach`. The core would take the snapshot for the leader's, and give up the repair of a damaged log.
    if (core.quarantined) return;
    if (meta === null || meta.index > this.applied || !core.beginInstall(meta, true)) return;
    this.#cluster.trace(`${this.id} rewinds to ${meta.index}`);
    this.afterDiskWork(() => {
      core.snapshotInstalled(true);
      this.applied = meta.index;
    });
  }

  crash(): void {
    this.up = false;
    this.disk.crash(this.#cluster.random);
    for (const token of this.#reads) this.#cluster.checker.readDropped(token);
    this.#reads.clear();
  }

  /** Pauses the node. With `suspend` its clock stops too. */
  pause(suspend = false): void {
    this.paused = true;
    if (suspend) this.#clock.suspend();
  }

  /** Resumes the node. Messages waiting in its sockets are read in the first turn, before any timer. */
  resume(): void {
    this.paused = false;
    this.#clock.resume();
    this.act(() => this.core.stalled());
  }

  /** Runs `action` in the next turn. */
  act(action: () => void): void {
    this.#actions.push(action);
    this.planTurn(0);
  }

  /** `lastToken`: the last read that had begun anywhere when the packet was sent. */
  receive(from: NodeId, packet: Packet, lastToken: number): void {
    this.inbox.push({ from, packet, lastToken });
    this.planTurn(this.#cluster.random.next() < 0.5 ? 0 : this.#cluster.random.next());
  }

  /** Runs `action` after a while, unless the node crashes first. */
  after(delayMs: number, action: () => void): void {
    const { incarnation } = this;
    this.#cluster.events.after(delayMs, () => {
      if (this.incarnation === incarnation && this.up) action();
    });
  }

  planTurn(delayMs: number): void {
    if (this.#turnPlanned || !this.running) return;
    this.#turnPlanned = true;
    this.after(delayMs, () => {
      this.#turnPlanned = false;
      if (this.running) this.#turn();
    });
  }

  propose(sizeBytes: number): Index {
    const index = this.core.propose(sizeBytes);
    if (index === 0) return 0;
    this.#recordCreated();
    this.#append({
      index,
      term: this.core.term,
      kind: EntryKind.batch,
      id: this.#cluster.nextEntryId(),
      sizeBytes,
      config: null,
    });
    return index;
  }

  read(): void {
    const token = this.#cluster.nextToken();
    this.#reads.add(token);
    this.#cluster.checker.readAsked(token);
    this.core.readIndex(token);
  }

  /** Takes a snapshot of the applied and durable state. The log that it covers is removed, except for `trailing` entries. */
  takeSnapshot(trailing: number): void {
    const { core, disk, log, applied: index } = this;
    if (core.installing || index > core.durableIndex || index <= (disk.snapshot?.index ?? 0)) return;
    const meta = core.snapshotMetaAt(index);
    this.#cluster.checker.snapshotTaken(this, meta);
    this.afterDiskWork(() => {
      disk.storeSnapshot(meta);
      // A rewind needs the entries after the older snapshot, until it has applied them again. See `LogCompaction.compact`.
      const to = Math.min(index - trailing, this.applied);
      if (to <= core.prevIndex || to > (core.state.installing?.index ?? to)) return;
      core.compact(to);
      log.compactTo(to);
      if (disk.log.termAt(to) >= 0) disk.log.compactTo(to);
    });
  }

  /** Makes a snapshot durable that was received completely, and installs it. The node may crash between the steps. */
  #installSnapshot(from: NodeId, meta: SnapshotMeta): void {
    const { core, disk, log } = this;
    const cluster = this.#cluster;
    this.afterDiskWork(() => {
      disk.storeSnapshot(meta);
      if (!core.beginInstall(meta)) {
        cluster.snapshotDone(this, from);
        return;
      }
      this.afterDiskWork(() => {
        core.snapshotInstalled();
        this.applied = meta.index;
        if (log.termAt(meta.index) === meta.term) log.compactTo(meta.index);
        else log.reset(meta.index, meta.term);
        cluster.snapshotDone(this, from);
      });
    });
  }

  // --- the disk -----------------------------------------------------------------------------------------------------

  #diskMs(): number {
    const { random, conditions } = this.#cluster;
    return random.between(conditions.minDiskMs, conditions.maxDiskMs);
  }

  /** Syncs the pending writes. Only one sync runs at a time; the next includes all writes that arrived meanwhile. */
  #sync(): void {
    const covered = this.disk.pending;
    this.after(this.#diskMs(), () => {
      for (let i = 1; i < covered; i++) this.disk.complete();
      const { ticket, ack } = this.disk.complete();
      const isAcked = ack !== null && this.#cluster.ackByLog(this, ack);
      this.#durableTicket = ticket;
      if (isAcked) this.#ackedTicket = ticket;
      // The node has to send an ack that its log could not.
      if (this.#announces || (ack !== null && !isAcked)) this.planTurn(0);
      if (this.disk.pending > 0) this.#sync();
    });
  }

  /** Runs `action` after some disk work outside the log's lane. */
  afterDiskWork(action: () => void): void {
    this.after(this.#diskMs() * 4, () => this.act(action));
  }

  // --- one turn -----------------------------------------------------------------------------------------------------

  #turn(): void {
    const { core } = this;
    core.clock(this.#clock.now());
    // The disk's answer may be processed before or after the messages in the sockets.
    const diskFirst = this.#cluster.random.next() < 0.5;
    if (diskFirst) this.#handleDurable();
    const inbox = this.inbox;
    this.inbox = [];
    for (const { from, packet, lastToken } of inbox) {
      if (packet.kind === 'message' && packet.message.term === core.term)
        this.#witnesses.hear(from, lastToken);
      this.#deliver(from, packet);
      this.#check();
    }
    this.#handleDurable();
    const actions = this.#actions;
    this.#actions = [];
    for (const action of actions) {
      action();
      this.#check();
    }
    core.tick();
    this.#check();
    this.#drain();
    this.#announces = core.awaitsDisk;
    this.#check();
    this.#cluster.checker.checkLog(this);
    this.#cluster.checker.checkLeader(this);
    this.#cluster.checker.checkFollower(this);
    this.#cluster.checker.checkLease(this, this.#clock.now());
    this.#clearFalseAlarm();
    this.recovery.turn();
  }

  /**
   * Clears a false alarm. If acks overtake an earlier rejection, the leader takes it for a disk that has gone back in
   * time. Lanes keep their order, so real nodes never see this. Packets here do not keep it, and disks here only go
   * back if `damage` is set. A node that kept the alarm would neither vote nor campaign for the rest of the run.
   */
  #clearFalseAlarm(): void {
    const { core, disk } = this;
    if (core.state.lossNoticed === 0 || disk.damage !== null) return;
    core.state.lossNoticed = 0;
    resetElectionTimer(core.state);
  }

  #handleDurable(): void {
    if (this.#durableTicket === 0) return;
    this.core.durable(this.#durableTicket, this.#ackedTicket);
    this.#durableTicket = 0;
    this.#check();
  }

  #deliver(from: NodeId, packet: Packet): void {
    const { core } = this;
    if (packet.kind === 'endQuery') {
      this.recovery.answer(from, packet.life);
      return;
    }
    if (packet.kind === 'endAnswer') {
      if (packet.life === this.incarnation) core.endReported(from, packet.report);
      return;
    }
    if (packet.kind === 'chunk') {
      core.snapshotTraffic(from, packet.term);
      return;
    }
    if (packet.kind === 'snapshot') {
      core.snapshotTraffic(from, packet.term);
      this.#installSnapshot(from, packet.snapshot);
      return;
    }
    const m = packet.message;
    // As in the driver, the node may not yet know of writes that the log itself has acknowledged.
    if (m.kind === 'refetch' && this.#ackedTicket > 0) this.#handleDurable();
    const first = core.receive(from, m.kind === 'append' ? { ...m, entries: metasOf(packet.entries) } : m);
    if (first === 0) return;
    if (m.kind !== 'append') fail(this, `takes entries from ${m.kind}`);
    this.#take(packet.entries, first);
  }

  #take(entries: readonly ModelEntry[], first: Index): void {
    this.#recordCreated();
    if (first <= this.#lastCommit) fail(this, `replaces entry ${first}, committed ${this.#lastCommit}`);
    this.log.truncateFrom(first);
    for (const e of entries) if (e.index >= first) this.#append(e);
  }

  #append(entry: ModelEntry): void {
    this.#cluster.checker.entryAppended(this, entry, this.log.lastTerm);
    this.log.append(entry);
  }

  #recordCreated(): void {
    for (const c of this.core.takeCreated()) {
      this.#append({ ...c, id: this.#cluster.nextEntryId(), sizeBytes: this.core.state.log.sizeAt(c.index) });
      if (c.kind === EntryKind.noop) this.#cluster.checker.leads(this, c.term);
    }
  }

  #drain(): void {
    const { core } = this;
    this.#recordCreated();
    const { settled } = core;
    const e = core.drain();
    if (settled && (!isNothing(e) || core.awaitsDisk)) fail(this, 'is settled and has something to do');
    for (const c of e.created) fail(this, `entry ${c.index} was created while draining`);
    if (e.persist) {
      const { ticket, hardState, resetTo, first, last, ack } = e.persist;
      const entries = first === 0 ? [] : this.log.slice(Math.max(first, this.log.prevIndex + 1), last);
      this.disk.submit({ ticket, hardState, resetTo, entries, ack });
      if (this.disk.pending === 1) this.#sync();
    }
    for (const { to, message } of e.messages) {
      this.#cluster.checker.sent(this, to, message);
      this.#checkAmendments(to, message);
      if (message.kind === 'readResponse' && message.ok) this.#checkProof(message.token);
      const entries = message.kind === 'append' ? this.log.slice(message.prevIndex + 1, message.last) : [];
      if (message.kind === 'append' && entries.length !== message.last - message.prevIndex) {
        fail(this, `sends ${message.prevIndex + 1}…${message.last}, has ${entries.length} of them`);
      }
      this.#cluster.send(this, to, { kind: 'message', message, entries });
    }
    for (const r of e.reads) {
      this.#checkProof(r.token);
      this.#cluster.checker.readConfirmed(this, r.token, r.index);
      this.#reads.delete(r.token);
    }
    for (const token of e.failedReads) {
      this.#cluster.checker.readFailed(this, token);
      this.#reads.delete(token);
    }
    for (const peer of e.snapshots) this.#cluster.sendSnapshot(this, peer);
    this.#drainedIndex = this.log.lastIndex;
    this.#witnesses.configs.clear();
    this.#apply();
    this.#planTick(e.nextDeadlineMs);
  }

  #checkProof(token: number): void {
    if (this.core.role === 'leader' && !this.#witnesses.prove(this.id, token))
      fail(this, `confirms read ${token}, and has heard too few voters since it began`);
  }

  /** Checks that a follower hears of the commit of an amended entry only if it has the amendment. */
  #checkAmendments(to: NodeId, m: Message): void {
    const progress = this.core.progressOf(to);
    if ((m.kind !== 'append' && m.kind !== 'heartbeat') || !progress || progress.lostNonce !== 0) return;
    const known = m.kind === 'append' ? m.prevIndex : progress.match;
    for (let index = known + 1; index <= this.#drainedIndex; index++)
      if (m.commit >= (this.log.get(index)?.config?.amendment?.index ?? Infinity))
        fail(this, `tells ${to} of commit ${m.commit} without the amendment in ${index}`);
  }

  #apply(): void {
    if (this.core.installing) return;
    if (this.applied < this.log.prevIndex)
      fail(this, `applied ${this.applied}, log starts at ${this.log.prevIndex}`);
    this.applied = Math.max(this.applied, this.core.commitIndex);
  }

  #planTick(localDeadlineMs: number): void {
    const waitMs = localDeadlineMs - this.#clock.now();
    // Because of rounding, a timer could otherwise fire too early again and again.
    const delayMs = waitMs > 0 ? Math.max(waitMs / this.#clock.rate, 0.001) : 0;
    const atMs = this.#cluster.events.nowMs + delayMs;
    if (atMs === this.#tickAtMs || atMs === Infinity) return;
    this.#tickAtMs = atMs;
    this.after(delayMs, () => {
      // A later drain may have planned another tick; only the newest counts.
      if (this.#tickAtMs !== atMs) return;
      this.#tickAtMs = Infinity;
      this.planTurn(0);
    });
  }

  #check(): void {
    const { core } = this;
    if (core.term < this.#lastTerm) fail(this, `term went back from ${this.#lastTerm} to ${core.term}`);
    // A leader that commits its own removal steps down in the same step if it has no successor.
    const hasLed = this.#wasLeader && core.term === this.#lastTerm;
    this.#wasLeader = core.role === 'leader';
    this.#lastTerm = core.term;
    // Commitment is checked with the configuration from before the event, because the next one may have been appended
    // in the same step.
    const config = this.#lastConfig;
    this.#lastConfig = core.config;
    this.#witnesses.configs.add(core.config);
    if (core.commitIndex !== this.#lastCommit) {
      this.#recordCreated();
      this.#cluster.checker.commitMoved(this, this.#lastCommit, core.commitIndex, [config], hasLed);
      const { commitIndex, state } = core;
      if (core.role !== 'leader' && !hasLed && commitIndex > state.verifiedIndex)
        fail(this, `the commit index is ${commitIndex}, but the verified index is ${state.verifiedIndex}`);
      this.#lastCommit = core.commitIndex;
    }
  }
}

/** Whether the driver has no work. */
function isNothing({ created, persist, messages, reads, failedReads, snapshots }: Effects): boolean {
  const lists = [created, messages, reads, failedReads, snapshots];
  return persist === null && lists.every((list) => list.length === 0);
}
