import type { Effects, Persist } from '../../core/effects.ts';
import { invariant } from '../../core/invariant.ts';
import type { AckChannel } from '../../log/log-store.ts';
import type { HookGroup } from '../0-base/hooks/hooks.ts';
import { reapSessions } from '../6-maintenance/shortage/session-reaper.ts';
import { type TurnSteps, TurnTimer } from '../0-base/loop/turn-loop.ts';
import type { Unserved } from '../4-serve-requests/reads/pending-reads.ts';
import type { Driver } from './driver.ts';
import { GUARD_TURNS, STORAGE_TURNS } from './order.ts';

/** Pause between two checks of clients that did not take their answers. */
const STALLED_READS_MS = 5;
/** A follower keeps this much of its committed entries in memory until it applies them. */
const MAX_UNAPPLIED_BYTES = 32 << 20;

/**
 * One turn of a node. It drains the core's effects once, which makes one write for each peer and one batch for the log
 * thread. The core has already received everything that was ready in the sockets, because input comes before timers.
 */
export class Turn implements TurnSteps {
  readonly #driver: Driver;
  readonly #timer: TurnTimer;
  readonly #storage: Pick<HookGroup, 'turn'>;
  readonly #guards: Pick<HookGroup, 'turn'>;
  #sweepDueMs = 0;
  /** What the last full turn saw. `dueMs` is the earliest deadline outside the core. */
  readonly #last = { atMs: -Infinity, dueMs: -Infinity, term: 0, leader: 0 };

  constructor(driver: Driver) {
    this.#driver = driver;
    this.#storage = driver.components.stage(STORAGE_TURNS);
    this.#guards = driver.components.stage(GUARD_TURNS);
    this.#timer = new TurnTimer(
      driver.options.runtime,
      (now) => {
        driver.core.clock(now);
        return this.#noticeStall(now);
      },
      () => driver.loop.wake(),
    );
  }

  run(isForReads: boolean): void {
    const { now } = this.#driver.loop;
    if (isForReads && this.#isSteady(now)) this.#runForReads(now);
    else this.#runFully(now);
  }

  #runFully(now: number): void {
    this.#advanceClock(now);
    this.#propose(now);
    const effects = this.#driver.core.drain();
    this.#persist(effects);
    this.#send(effects, now);
    this.#apply(now);
    const unserved = this.#reply();
    this.#maintain(now);
    this.#scheduleNext(effects, unserved, now);
  }

  /** A linearizable read causes three or more turns in the cluster, and the other steps would be most of their cost. */
  #runForReads(now: number): void {
    const { applier, core, loop, polls, reads, state } = this.#driver;
    const diskReads = state.pager.reads;
    core.clock(now);
    this.#requestReadIndex();
    const effects = core.drain();
    this.#persist(effects);
    this.#send(effects, now);
    const unserved = reads.serve(state, applier.applied);
    polls.review(now);
    this.#flush();
    if (unserved !== 'nothing' || effects.persist !== null || state.pager.reads !== diskReads) loop.wake();
    this.#timer.arm(Math.min(effects.nextDeadlineMs, this.#last.dueMs));
  }

  /**
   * Whether a full turn ran moments ago, and nothing has changed or become due since. The time limit is shorter than a
   * heartbeat, so maintenance keeps running under a load that consists only of reads.
   */
  #isSteady(now: number): boolean {
    const { admission, applier, core, holds, loop, options } = this.#driver;
    const last = this.#last;
    if (now >= last.atMs + options.heartbeatMs / 2 || this.#timer.lateMs(now) >= 0) return false;
    if (core.term !== last.term || core.leader !== last.leader || core.quiescent) return false;
    return applier.applied >= core.commitIndex && !loop.watched && !admission.awaited && !holds.stopsReads;
  }

  /** Called when there are no more turns. */
  cancel(): void {
    this.#timer.cancel();
  }

  #advanceClock(now: number): void {
    const { core, handOver, health } = this.#driver;
    core.clock(now);
    this.#noticeStall(now);
    core.tick();
    if (now >= health.dueMs) health.check(now);
    handOver.turn(now);
  }

  /** Proposes the waiting writes, and requests a read index for the waiting reads. */
  #propose(now: number): void {
    const { activation, admission, core, earlyCalls, machineTimer, pipeline } = this.#driver;
    admission.deferred.review(now);
    if (core.role === 'leader') {
      activation.turn();
      earlyCalls.turn(now);
      pipeline.propose(now);
    }
    machineTimer.turn();
    this.#driver.commitInterest.turn(now);
    this.#requestReadIndex();
  }

  #requestReadIndex(): void {
    const { core, reads } = this.#driver;
    const token = reads.ask();
    if (token !== 0) core.readIndex(token);
  }

  /**
   * Starts the leader's write before the followers have the entry. Their disks work in parallel (dissertation 10.2.1), but
   * a disk that several nodes share syncs for one after the other. A write that carries an ack is left to `#send`.
   */
  #persist({ created, persist }: Effects): void {
    const { records, roleWatcher } = this.#driver;
    roleWatcher.followConfig();
    records.layCreated(created);
    if (persist?.ack === null) this.#write(persist, null);
  }

  #write(persist: Persist, channel: AckChannel | null): void {
    const { health, log, records } = this.#driver;
    health.persisting(persist.ticket);
    records.write(persist, log, channel);
  }

  #send(effects: Effects, now: number): void {
    const { holds, reads, transfers, transport } = this.#driver;
    const { persist } = effects;
    this.#sendMessages(effects, now);
    // The log thread may send the ack itself, because all other messages of this turn to the leader have already left.
    if (persist?.ack) this.#write(persist, transport.ackChannel?.(persist.ack.to) ?? null);
    for (const { token, index } of effects.reads) reads.confirmed(token, index);
    for (const token of effects.failedReads) reads.failed(token);
    for (const peer of effects.snapshots) if (!holds.stopsSending('catch-up')) transfers.send(peer);
  }

  #sendMessages({ messages }: Effects, now: number): void {
    const { core, peerSender, deadConnections, transport } = this.#driver;
    for (const { to, message } of messages) {
      if (peerSender.send(to, message)) deadConnections.sent(to, message, now);
      else if (message.kind === 'readRequest') {
        // Messages of a leader may arrive before there is a connection to it. Clients that ask then get an answer now,
        // and not when their request expires.
        core.readLost(message.token);
        this.#driver.loop.wake();
      }
    }
    transport.flush();
  }

  #apply(now: number): void {
    const { applier, core, holds, pipeline, waiting } = this.#driver;
    pipeline.committed(core.commitIndex, now);
    const { applied } = applier;
    if (waiting.delaysApply(applied, now)) return;
    const limit = applied < core.commitIndex ? holds.applyLimit : 0;
    if (limit <= 0) return;
    applier.advance(Math.min(core.commitIndex, limit));
    const last = applier.applied;
    invariant(
      last <= Math.max(applied, limit),
      'INTERNAL',
      'entry % was applied past a hold at %',
      last,
      limit,
    );
  }

  /** Replies precede maintenance, which takes as long as a small entry once its code has left the CPU's caches. */
  #reply(): Unserved {
    // Ask only now: the entries just applied may have put a hold in force.
    const unserved = this.#driver.holds.stopsReads ? 'nothing' : this.#serveReads();
    this.#driver.polls.review(this.#driver.loop.now);
    this.#flush();
    return unserved;
  }

  #serveReads(): Unserved {
    const { admission, applier, loop, reads, state, waiters, waiting } = this.#driver;
    waiting.turn(loop.now);
    waiters.turn(loop.now);
    admission.deferred.review(loop.now);
    return reads.serve(state, applier.applied);
  }

  #flush(): void {
    this.#driver.replies.flush();
    this.#driver.transport.flush();
  }

  #maintain(now: number): void {
    const { admission, components, core, forwarder, links, loop, rounds, snapshots } = this.#driver;
    this.#maintainStorage();
    // Requests that were forwarded just before the link was known to have failed would wait for its next reconnection.
    if (forwarder.bytes > 0 && links.isCutFromLeader) forwarder.lost(core.leader);
    this.#guards.turn(now);
    if (now >= this.#sweepDueMs) this.#sweep(now);
    this.#releaseMemory();
    components.turn(now);
    this.#flush();
    // These may take long, because they resume the reading of sockets or start a snapshot. So they follow the flush.
    admission.turn();
    snapshots.maybeTake();
    rounds.turn(now);
    loop.callWatchers();
  }

  #maintainStorage(): void {
    const { applier, core, health, loop, state } = this.#driver;
    const { pager } = state;
    const wasBehind = pager.isBehind;
    const hasMore = pager.work();
    const { isBehind } = pager;
    if (hasMore || (wasBehind && !isBehind)) loop.wake();
    this.#storage.turn(loop.now);
    health.applying(applier.applied, core.commitIndex, loop.now);
    health.paging(isBehind, pager.slowReadMs);
  }

  #scheduleNext({ nextDeadlineMs }: Effects, unserved: Unserved, now: number): void {
    const { admission, components, core, log, loop, pipeline } = this.#driver;
    // Entries committed in this turn have made room in the pipeline after its batches were sealed.
    if (core.role === 'leader' && pipeline.isReady(now)) loop.wake();
    if (unserved === 'more') loop.wake();
    const readsDueMs = unserved === 'stalled' ? now + STALLED_READS_MS : Infinity;
    log.announce(core.awaitsDisk || admission.awaited);
    const last = this.#last;
    last.atMs = now;
    last.dueMs = Math.min(readsDueMs, components.nextTurnMs(now));
    last.term = core.term;
    last.leader = core.leader;
    // No turn is needed for the sweep alone: heartbeats cause turns, and without heartbeats, the election timeout does.
    this.#timer.arm(Math.min(nextDeadlineMs, last.dueMs));
  }

  /** Handles cases that no event reports: answers that were lost on the way, and transfers without progress. */
  #sweep(now: number): void {
    const { admin, admission, forwarder, options, reads, receiver, transfers } = this.#driver;
    const { deadConnections, records, reportSender, wallClocks } = this.#driver;
    const timeoutMs = 5 * options.electionTimeoutMs;
    this.#sweepDueMs = now + options.electionTimeoutMs;
    admission.expire(now);
    this.#driver.baseline.sweep();
    forwarder.expireAtFormerLeaders(this.#driver.core.leader, now - options.electionTimeoutMs);
    if (now - this.#driver.links.leaderTransferMs >= timeoutMs) {
      forwarder.expire(now - timeoutMs);
      reads.expire(now - timeoutMs);
    }
    admin.relay.expire(now, timeoutMs);
    this.#driver.transferNotices.sweep(now);
    transfers.sweep(timeoutMs);
    receiver.sweep();
    reportSender.sendIfDue(now);
    wallClocks.check();
    deadConnections.check(now);
    records.trim();
    this.#driver.state.pager.retry();
    this.#driver.holdWatch.sweep();
    reapSessions(this.#driver);
  }

  #releaseMemory(): void {
    const { applier, core, holds, records } = this.#driver;
    // Nothing slows the leader down for a follower that is being repaired or waits for pages. It reads its log later.
    const lags =
      holds.isOutOfService || (core.role !== 'leader' && records.pinnedBytes > MAX_UNAPPLIED_BYTES);
    records.evict(Math.min(lags ? core.commitIndex : applier.applied, core.durableIndex));
    records.recycle(this.#driver.transport);
  }

  /**
   * Notices that the process itself was stalled, because the timer should have fired long ago. Messages of other nodes
   * that arrived in the meantime wait in the sockets. They must be read before this node calls an election, or gives up
   * leadership, because the others seem silent.
   */
  #noticeStall(now: number): boolean {
    const { core, health, options, deadConnections } = this.#driver;
    const lateMs = this.#timer.lateMs(now);
    if (lateMs <= options.heartbeatMs / 2) return false;
    core.stalled();
    health.stalled(lateMs);
    this.#driver.telemetry.recorder.stalled(now, lateMs);
    deadConnections.stalled(lateMs);
    return true;
  }
}
