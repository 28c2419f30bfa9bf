import { copyOf } from '../../../protocol/byte-writer.ts';
import {
  encodeResponse,
  frameDistance,
  frameFlags,
  frameRequestId,
  frameSeq,
  frameSession,
  frameWindow,
  isPoll,
  setFlags,
} from '../../../protocol/client/client-codec.ts';
import { frameEnd } from '../../../protocol/client/write-frame.ts';
import { POLL, Status, WRITE_HEADER_BYTES } from '../../../protocol/constants.ts';
import type { EmptyAnswer } from '../../machine/abilities.ts';
import type { CommonDeps } from '../1-sensors/common-deps.ts';
import type { Submit } from '../2-batch-writes/pipeline.ts';
import { type Recipient, recipientOf, type Sink } from '../0-base/loop/replies.ts';
import type { BaselineGate } from './members/baseline-gate.ts';
import type { Admission } from './writes/admission.ts';
import type { PendingReads, ReadBarrier } from './reads/pending-reads.ts';
import type { Applier } from '../3-apply-writes/apply/applier.ts';
import type { ReadRouter } from './read-router.ts';
import { ANY_CAUSE, Cause, type Causes } from '../0-base/loop/cause.ts';

/** Beyond this size of all waiting polls, further ones run as commands, for which `Admission` applies backpressure. */
const MAX_BYTES = 1 << 20;
const NO_BARRIER: ReadBarrier = { index: Infinity, isLost: true };
const NOT_YET: EmptyAnswer = { status: Status.notYet, body: Uint8Array.of(0xc0) };

export interface EmptyPollsDeps extends Pick<
  CommonDeps,
  'core' | 'holds' | 'loop' | 'options' | 'replies' | 'state'
> {
  readonly admission: Pick<Admission, 'submit'>;
  readonly applier: Pick<Applier, 'applied'>;
  readonly baseline: Pick<BaselineGate, 'isClosed'>;
  readonly reads: Pick<PendingReads, 'barrier'>;
  readonly readRouter: Pick<ReadRouter, 'isClosing'>;
}

interface Poll {
  /** Without the flag. */
  readonly frame: Uint8Array;
  readonly barrier: ReadBarrier;
  readonly dueMs: number;
}

/** The polls of one sink. */
interface PollLine {
  readonly recipient: Recipient;
  /** Oldest first. */
  readonly polls: Poll[];
  /** The latest poll that is waiting or has been answered. Only its successor can be answered before the client has heard of it. */
  session: number;
  seq: number;
}

/**
 * The first stop of clients' writes. It answers a command with the flag `POLL` like a linearizable read, if the command would
 * find nothing and change nothing. Such a command needs no log entry, and its session records no outcome.
 *
 * In any other case, and in any doubt, the poll continues as an ordinary command, in the order of its connection. For the client,
 * it has then only been delayed, by half an election timeout at most.
 */
export class EmptyPolls {
  readonly #deps: EmptyPollsDeps;
  readonly #lines = new WeakMap<Recipient, PollLine>();
  /** The lines that have polls. */
  readonly #waiting = new Set<PollLine>();
  #bytes = 0;
  readonly #admit: Submit = (...run) => this.#deps.admission.submit(...run);

  constructor(deps: EmptyPollsDeps) {
    this.#deps = deps;
  }

  nextTurnMs(): number {
    let firstMs = Infinity;
    for (const { polls } of this.#waiting) firstMs = Math.min(firstMs, polls[0]!.dueMs);
    return firstMs;
  }

  /** Takes a run of write frames, of which either all or none are polls. */
  submit(bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    if (isPoll(bytes, start)) {
      this.#add(bytes, start, end, sink);
      return;
    }
    const line = this.#waiting.size === 0 ? undefined : this.#lines.get(recipientOf(sink));
    if (line !== undefined) this.#release(line);
    this.#deps.admission.submit(bytes, start, end, sink);
  }

  get wakesOn(): Causes {
    return this.#waiting.size > 0 ? ANY_CAUSE : Cause.read;
  }

  /** Called after the committed entries have been applied. */
  turn(nowMs: number): void {
    if (this.#waiting.size === 0) return;
    const { applied } = this.#deps.applier;
    const timeMs = this.#readableTimeMs();
    for (const line of this.#waiting) {
      const { polls, recipient } = line;
      let answered = 0;
      for (const { frame, barrier } of polls) {
        const answer = barrier.index <= applied ? this.#answerOf(frame, timeMs) : null;
        if (answer === null || recipient.sink === null) break;
        this.#answer(frame, answer, recipient.sink);
        answered++;
      }
      this.#remove(line, answered);
      const next = polls[0];
      if (next === undefined) continue;
      if (next.barrier.index <= applied || next.barrier.isLost || next.dueMs <= nowMs) this.#release(line);
    }
  }

  /** Passes on all waiting polls as commands. */
  passOn(submit: Submit): void {
    for (const line of this.#waiting) this.#release(line, submit);
  }

  #add(bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    const { loop, options, reads, replies } = this.#deps;
    const recipient = recipientOf(sink);
    let line = this.#lines.get(recipient);
    if (line === undefined) this.#lines.set(recipient, (line = { recipient, polls: [], session: 0, seq: 0 }));
    const timeMs = sink.ifTerm === undefined ? this.#readableTimeMs() : null;
    const barrier = timeMs === null ? NO_BARRIER : reads.barrier(loop);
    const dueMs = loop.now + options.electionTimeoutMs / 2;
    let mustRun = false;
    for (let at = start, next: number; at < end; at = next) {
      next = frameEnd(bytes, at);
      const frame = copyOf(bytes, at, next);
      setFlags(frame, 0, frameFlags(frame, 0) & ~POLL);
      const [session, seq] = [frameSession(frame, 0), frameSeq(frame, 0)];
      // Refuse a poll whose predecessor is still in flight as a command, because a read might overtake it. If
      // the poll followed it into the log instead, so would every later poll that overlaps the one before.
      if (
        awaitsPredecessor(frame) &&
        (session !== line.session || seq - frameDistance(frame, 0) !== line.seq)
      ) {
        this.#answer(frame, NOT_YET, sink);
        continue;
      }
      line.session = session;
      line.seq = seq;
      line.polls.push({ frame, barrier, dueMs });
      this.#waiting.add(line);
      this.#bytes += frame.length;
      // The state may be out of date, but if it has a value now, the poll will most likely have to run as a
      // command anyway.
      mustRun ||= this.#bytes > MAX_BYTES || this.#answerOf(frame, timeMs) === null;
    }
    if (mustRun) this.#release(line);
    loop.wakeFor(Cause.read);
    // No turn follows that would flush the answers.
    if (loop.stopped) replies.flush();
  }

  /** Returns the time up to which timers count as due; null if this node would not serve both a read and a write now. */
  #readableTimeMs(): number | null {
    const { baseline, core, holds, loop, options, readRouter, state } = this.#deps;
    if (loop.stopped || readRouter.isClosing || core.installing || core.leader === 0) return null;
    if (baseline.isClosed || holds.stopsReads) return null;
    if ((holds.readRefusal ?? holds.writeRefusal ?? holds.proposalRefusal ?? holds.commandCheck) !== null)
      return null;
    // A follower has its time from entries, which were on their way for a while.
    const lagMs = core.role === 'leader' ? 0 : options.electionTimeoutMs;
    return Math.max(state.clock?.read() ?? 0, state.timeMs) + lagMs;
  }

  #answerOf(frame: Uint8Array, timeMs: number | null): EmptyAnswer | null {
    return timeMs === null
      ? null
      : this.#deps.state.emptyAnswer(frame, WRITE_HEADER_BYTES, frame.length, timeMs);
  }

  #answer(frame: Uint8Array, { status, body }: EmptyAnswer, sink: Sink): void {
    encodeResponse(sink.out, frameRequestId(frame, 0), status, body);
    this.#deps.replies.touch(sink);
  }

  /** Lets the polls of a line continue as commands. Those of a client that has left are dropped: nobody would get their values. */
  #release(line: PollLine, submit: Submit = this.#admit): void {
    const polls = this.#remove(line, line.polls.length);
    const { sink } = line.recipient;
    if (polls.length === 0 || sink === null) return;
    line.seq = 0;
    // The log has no record of a predecessor that was answered here, and would refuse the successors after a commit.
    const hasGap = awaitsPredecessor(polls[0]!.frame);
    for (const { frame } of polls)
      if (hasGap && awaitsPredecessor(frame)) this.#answer(frame, NOT_YET, sink);
      else submit(frame, 0, frame.length, sink);
  }

  #remove(line: PollLine, count: number): Poll[] {
    const polls = line.polls.splice(0, count);
    for (const { frame } of polls) this.#bytes -= frame.length;
    if (line.polls.length === 0) this.#waiting.delete(line);
    return polls;
  }
}

/** Whether the command is ordered, and its client had no response to the predecessor when it sent the command. */
function awaitsPredecessor(frame: Uint8Array): boolean {
  const distance = frameDistance(frame, 0);
  return distance !== 0 && distance <= frameWindow(frame, 0);
}
