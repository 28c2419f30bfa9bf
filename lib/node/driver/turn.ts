import type { Effects, Persist } from '../../core/effects.ts';
import type { AckChannel } from '../../log/log-store.ts';
import { reapSessions } from '../shortage/session-reaper.ts';
import { SendEpochs } from '../loop/record-buffer.ts';
import { type TurnSteps, TurnTimer } from '../loop/turn-loop.ts';
import type { Unserved } from '../requests/pending-reads.ts';
import { votersWithState } from '../members/successors.ts';
import type { Driver } from './driver.ts';

/** Pause between two checks of clients that did not take their answers. */
const STALLED_READS_MS = 5;
/** A follower keeps this much of its committed entries in memory until it applies them. */
const MAX_UNAPPLIED_BYTES = 32 << 20;

/**
 * One turn of a node, in this order: the clock advances; waiting requests are proposed and waiting reads are asked; the
 * core's effects are drained once, with one write for each peer and one batch for the log thread; committed entries are
 * applied and reads are served; every sink that got answers is flushed; the other components have their turn. What was
 * ready in the sockets has been given to the core before, because input comes before timers.
 */
export class Turn implements TurnSteps {
  readonly #driver: Driver;
  readonly #timer: TurnTimer;
  readonly #sends: SendEpochs;
  #sweepDueMs = 0;

  constructor(driver: Driver) {
    this.#driver = driver;
    this.#sends = new SendEpochs(driver.transport);
    this.#timer = new TurnTimer(
      driver.options.runtime,
      (now) => {
        driver.core.clock(now);
        return this.#noticeStall(now);
      },
      () => driver.loop.wake(),
    );
  }

  run(): void {
    const driver = this.#driver;
    const { core, pipeline, reads, records, replies, roleWatcher, transport } = driver;
    const { now } = driver.loop;
    this.#advanceClock(now);
    this.#askAndPropose(now);

    const effects = core.drain();
    roleWatcher.followConfig();
    records.layCreated(effects.created);
    const { persist } = effects;
    // The leader's log begins before the followers have the entry. Their disks work at the same time (dissertation
    // 10.2.1), but a disk that several nodes share syncs for one after the other.
    if (persist?.ack === null) this.#persist(persist, null);
    this.#send(effects, now);
    // The log may send the ack by itself, because all other messages of this turn to the leader have already left.
    if (persist?.ack) this.#persist(persist, transport.ackChannel?.(persist.ack.to) ?? null);
    for (const { token, index } of effects.reads) reads.confirmed(token, index);
    for (const token of effects.failedReads) reads.failed(token);
    // A state that was given up must not replace that of the chosen node, which may be behind.
    for (const peer of effects.snapshots)
      if (driver.answers.chosenNode === undefined) driver.transfers.send(peer);

    pipeline.committed(core.commitIndex, now);
    const unserved = this.#apply(now);
    // Callers do not wait for the upkeep below, which takes as long as a small entry once it has left the CPU's caches.
    replies.flush();
    transport.flush();
    this.#page();
    roleWatcher.followRole();
    driver.levelWatch.follow();
    driver.logRepair.turn(now);
    driver.doubtCheck.turn(now);
    driver.quarantine.turn(now);
    driver.fileWatch.turn();
    driver.wallTimer.turn(now);
    driver.memory.turn(now);
    if (driver.reportSender.isUrgent) driver.reportSender.send();
    if (now >= this.#sweepDueMs) this.#sweep(now);
    this.#releaseMemory();
    driver.telemetry.turn(now);
    driver.services.turn(now);
    replies.flush();
    transport.flush();
    driver.admission.turn();
    driver.snapshots.maybeTake();
    driver.rounds.turn(now);
    driver.loop.callWatchers();
    // Entries committed in this turn have made room in the pipeline after its batches were sealed.
    if (core.role === 'leader' && pipeline.isReady(now)) driver.loop.wake();
    if (unserved === 'more') driver.loop.wake();
    const readsDueMs = unserved === 'stalled' ? now + STALLED_READS_MS : Infinity;
    // No turn is needed for the sweep alone: heartbeats cause turns, and without heartbeats, the election timeout does.
    driver.log.announce(core.awaitsDisk || driver.admission.awaited);
    this.#timer.arm(Math.min(effects.nextDeadlineMs, readsDueMs, driver.components.nextTurnMs(now)));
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

  #askAndPropose(now: number): void {
    const { activation, admission, core, earlyCalls, machineTimer, pipeline, reads } = this.#driver;
    admission.deferred.review(now);
    if (core.role === 'leader') {
      activation.turn();
      earlyCalls.turn(now);
      pipeline.propose(now);
    }
    machineTimer.turn();
    this.#driver.commitInterest.turn(now);
    const token = reads.ask();
    if (token !== 0) core.readIndex(token);
  }

  #persist(persist: Persist, channel: AckChannel | null): void {
    const { health, log, records } = this.#driver;
    health.persisting(persist.ticket);
    records.write(persist, log, channel);
  }

  #send({ messages }: Effects, now: number): void {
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

  #page(): void {
    const { applier, core, health, loop, pageRepair, state } = this.#driver;
    const { pager } = state;
    const wasBehind = pager.isBehind;
    const hasMore = pager.work();
    const { isBehind } = pager;
    if (hasMore || (wasBehind && !isBehind)) loop.wake();
    const { now } = loop;
    pageRepair.turn(now);
    this.#driver.amendments.turn();
    this.#driver.lostJobs.turn(now);
    this.#driver.lostTimers.turn(now);
    if (this.#driver.space.review()) this.#driver.onLowChanged();
    this.#driver.reclaimer.turn(now);
    health.paging(isBehind, pager.slowReadMs);
    health.applying(applier.applied, core.commitIndex, now);
    const isUnfit = this.#driver.answers.isWrong || this.#driver.fileWatch.isOverdue;
    health.successors = isUnfit ? votersWithState(this.#driver) : pageRepair.successors;
    health.isRepairing = pageRepair.isOutOfService || isUnfit || health.successors.length > 0;
  }

  /** Applies what is committed, and answers the reads that waited for it. */
  #apply(now: number): Unserved {
    const { core, applier, giveWay, loop, reads, state, waiters, waiting } = this.#driver;
    const { applyBatching, holds } = this.#driver;
    const { applied } = applier;
    const limit = applied < core.commitIndex ? holds.limit : 0;
    if (limit > 0 && !giveWay.pauses(applied, core.commitIndex, now) && !applyBatching.holds(applied, now))
      applier.advance(Math.min(core.commitIndex, limit));
    // The entries just applied may have shown a difference.
    if (holds.stopsReads) return 'nothing';
    waiting.turn(loop.now);
    waiters.turn(loop.now);
    this.#driver.admission.deferred.review(loop.now);
    return reads.serve(state, applier.applied);
  }

  /** Handles cases that no event reports: answers that were lost on the way, and transfers without progress. */
  #sweep(now: number): void {
    const { admin, admission, forwarder, options, reads, receiver, transfers } = this.#driver;
    const { deadConnections, records, reportSender, wallClocks } = this.#driver;
    const timeoutMs = 5 * options.electionTimeoutMs;
    this.#sweepDueMs = now + options.electionTimeoutMs;
    admission.expire(now);
    forwarder.expire(now - timeoutMs);
    reads.expire(now - timeoutMs);
    admin.relay.expire(now, timeoutMs);
    this.#driver.transferNotices.sweep(now);
    transfers.sweep(timeoutMs);
    receiver.sweep();
    reportSender.sendIfDue(now);
    wallClocks.check();
    deadConnections.check(now);
    records.trim();
    this.#driver.state.pager.retry();
    this.#driver.holds.sweep();
    reapSessions(this.#driver);
  }

  #releaseMemory(): void {
    const { applier, core, options, pageRepair, records } = this.#driver;
    // Nothing slows the leader down for a follower that is being repaired or waits for pages. It reads its log later.
    const lags =
      pageRepair.isOutOfService || (core.role !== 'leader' && records.pinnedBytes > MAX_UNAPPLIED_BYTES);
    records.evict(Math.min(lags ? core.commitIndex : applier.applied, core.durableIndex));
    records.recycle(this.#sends, core.config.members, options.id);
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
