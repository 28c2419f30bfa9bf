import type { Effects, Persist } from '../../core/effects.ts';
import { invariant } from '../../core/invariant.ts';
import type { Index } from '../../core/types.ts';
import type { AckChannel } from '../../log/log-store.ts';
import { Cause } from '../0-base/loop/cause.ts';
import { type TurnSteps, TurnTimer } from '../0-base/loop/turn-loop.ts';
import type { Unserved } from '../4-serve-requests/reads/pending-reads.ts';
import type { Stage } from './agenda.ts';
import type { Driver } from './driver.ts';
import { TURN_STAGES } from './order.ts';

/** Pause between two checks of clients that did not take their answers. */
const STALLED_READS_MS = 5;

/**
 * One turn of a node. It drains the core's effects once, which makes one write for each peer and one batch for the log
 * thread. The core has already received everything that was ready in the sockets, because input comes before timers.
 *
 * All turns have the same steps. They differ only in the components that `Agenda` finds awake.
 */
export class Turn implements TurnSteps {
  readonly #driver: Driver;
  readonly #timer: TurnTimer;
  readonly #stages: Readonly<Record<keyof typeof TURN_STAGES, Stage>>;
  /** The pager's count of reads at the last turn. */
  #pageReads = 0;

  constructor(driver: Driver) {
    const { agenda, core, loop } = driver;
    this.#driver = driver;
    this.#stages = {
      propose: agenda.stage(TURN_STAGES.propose),
      answerWaiting: agenda.stage(TURN_STAGES.answerWaiting),
      answerPolls: agenda.stage(TURN_STAGES.answerPolls),
      maintain: agenda.stage(TURN_STAGES.maintain),
      resume: agenda.stage(TURN_STAGES.resume),
    };
    this.#timer = new TurnTimer(
      driver.options.runtime,
      (now) => {
        core.clock(now);
        return this.#noticeStall(now);
      },
      () => loop.wakeFor(Cause.time),
    );
  }

  run(): void {
    const { now } = this.#driver.loop;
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

  /** Called when there are no more turns. */
  cancel(): void {
    this.#timer.cancel();
  }

  #advanceClock(now: number): void {
    const { agenda, core } = this.#driver;
    core.clock(now);
    this.#noticeStall(now);
    core.tick();
    agenda.begin(now);
  }

  /** Proposes the waiting writes, and requests a read index for the waiting reads. */
  #propose(now: number): void {
    const { agenda, core, reads } = this.#driver;
    agenda.visit(this.#stages.propose, now);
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
    const { health, log, loop, records } = this.#driver;
    health.persisting(persist.ticket);
    records.write(persist, log, channel);
    loop.causes |= Cause.log;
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
    const { applier, backlog, core, loop, pipeline } = this.#driver;
    const { commitIndex } = core;
    if (applier.applied < commitIndex) {
      pipeline.committed(commitIndex, now);
      this.#applyUpTo(commitIndex, now);
    }
    // Committed entries that wait are the concern of many components, which measure the delay, cause it or end it.
    if (backlog.entries > 0) loop.notice();
  }

  #applyUpTo(commitIndex: Index, now: number): void {
    const { applier, holds, loop, waiting } = this.#driver;
    const { applied } = applier;
    const limit = waiting.delaysApply(applied, now) ? 0 : holds.applyLimit;
    if (limit <= 0) return;
    applier.advance(Math.min(commitIndex, limit));
    loop.causes |= Cause.state;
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
    const { agenda, applier, holds, loop, reads, state } = this.#driver;
    const { answerPolls, answerWaiting } = this.#stages;
    let unserved: Unserved = 'nothing';
    // Ask the holds only now: the entries just applied may have put one in force.
    if ((reads.mayServe || agenda.isAwake(answerWaiting)) && !holds.stopsReads) {
      agenda.visit(answerWaiting, loop.now);
      unserved = reads.serve(state, applier.applied);
    }
    if (agenda.isAwake(answerPolls)) agenda.visit(answerPolls, loop.now);
    this.#flush();
    return unserved;
  }

  #flush(): void {
    this.#driver.replies.flush();
    this.#driver.transport.flush();
  }

  #maintain(now: number): void {
    const { agenda, core, forwarder, links, loop, roleWatcher, state } = this.#driver;
    const { reads } = state.pager;
    if (reads !== this.#pageReads) loop.causes |= Cause.state;
    this.#pageReads = reads;
    // Requests that were forwarded just before the link was known to have failed would wait for its next reconnection.
    if (forwarder.bytes > 0 && links.isCutFromLeader) forwarder.lost(core.leader);
    roleWatcher.followRole();
    agenda.visit(this.#stages.maintain, now);
    this.#flush();
    agenda.visit(this.#stages.resume, now);
    loop.callWatchers();
  }

  #scheduleNext({ nextDeadlineMs }: Effects, unserved: Unserved, now: number): void {
    const { admission, agenda, core, log, loop, pipeline } = this.#driver;
    // Entries committed in this turn have made room in the pipeline after its batches were sealed.
    if (core.role === 'leader' && pipeline.isReady(now)) loop.wakeFor(Cause.write);
    if (unserved === 'more') loop.wakeFor(Cause.read);
    const readsDueMs = unserved === 'stalled' ? now + STALLED_READS_MS : Infinity;
    log.announce(core.awaitsDisk || admission.awaited);
    this.#timer.arm(Math.min(nextDeadlineMs, readsDueMs, agenda.settle(now)));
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
    this.#driver.loop.notice();
    core.stalled();
    health.stalled(lateMs);
    this.#driver.telemetry.recorder.stalled(now, lateMs);
    deadConnections.stalled(lateMs);
    return true;
  }
}
