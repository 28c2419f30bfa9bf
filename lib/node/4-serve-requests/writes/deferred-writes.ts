import { copyOf } from '../../../../protocol/byte-writer.ts';
import { frameFlags, frameSession, frameWindow } from '../../../../protocol/client/client-codec.ts';
import { frameEnd } from '../../../../protocol/client/write-frame.ts';
import { DEFERRABLE, Status, WRITE_HEADER_BYTES } from '../../../../protocol/constants.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { Pipeline } from '../../2-batch-writes/pipeline.ts';
import { type Recipient, recipientOf, type Sink } from '../../0-base/loop/replies.ts';
import type { Stage } from './stage.ts';
import { type Waiters, workerOf } from '../reads/waiters.ts';
import { ANY_BUT_READS, Cause, type Causes } from '../../0-base/loop/cause.ts';

/** How long a command waits for another write. */
const COMMAND_MS = 10;
/** A take waits for half an election timeout, and no longer than this. A worker that froze before that gets no job. */
const MAX_TAKE_MS = 2000;
/** The same for a take that could use up a job's last attempt. */
const SHORT_TAKE_MS = 50;
/** While a take has no answer, its session keeps the answers of all later commands. So only this many may overtake it. */
const MAX_WINDOW = 128;
/** A batch with more commands is not read for pushes (`EarlyCalls`), so a take joins it without waiting. */
const MAX_QUEUED = 32;
/** A command is not deferred if that would exceed one of these limits. */
const MAX_FRAME_BYTES = 1024;
const MAX_TAKES = 256;
/** Only the start of a run is searched: a long one makes an entry anyway. */
const SEARCHED_FRAMES = 4;

interface DeferredTake {
  readonly frame: Uint8Array;
  readonly recipient: Recipient;
  /** Identifies the worker by its topic and session (`workerOf`). */
  readonly worker: string;
  readonly session: number;
  readonly dueMs: number;
}

export interface DeferredWritesDeps extends Pick<
  CommonDeps,
  'core' | 'loop' | 'state' | 'options' | 'connected' | 'replies'
> {
  readonly pipeline: Pick<Pipeline, 'batcher' | 'defer'>;
  readonly waiters: Pick<Waiters, 'waitsOf'>;
}

/**
 * Lets commands with the flag `DEFERRABLE` wait at the leader, so that they need no entry of their own. A take that would
 * find nothing is held for as long as its worker waits: it is the answer to the next call, sent in advance, and saves a
 * round trip. Any other command keeps its place, and waits in the open batch for the next write.
 */
export class DeferredWrites implements Stage {
  readonly #deps: DeferredWritesDeps;
  readonly #next: Stage;
  /** Oldest first. */
  #takes: DeferredTake[] = [];

  constructor(deps: DeferredWritesDeps, next: Stage) {
    this.#deps = deps;
    this.#next = next;
  }

  nextTurnMs(): number {
    return this.#takes.reduce((firstMs, { dueMs }) => Math.min(firstMs, dueMs), Infinity);
  }

  /** Passes on a run of writes, of which the first may wait. */
  submit(bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    let from = start;
    for (let at = start, next: number, left = SEARCHED_FRAMES; left > 0 && at < end; left--, at = next) {
      next = frameEnd(bytes, at);
      if (frameFlags(bytes, at) !== DEFERRABLE || next - at > MAX_FRAME_BYTES) continue;
      // The answers to a forwarded run return together, so one take would delay them all.
      if (!this.#leads || (sink.forwarded === true && next - at < end - start)) break;
      if (from < at) this.#next.submit(bytes, from, at, sink);
      this.#defer(bytes, at, next, sink);
      from = next;
    }
    if (from < end) this.#next.submit(bytes, from, end, sink);
    if (this.#takes.length > 0) this.#makeWay(bytes, start, end);
  }

  get wakesOn(): Causes {
    return this.#takes.length > 0 ? ANY_BUT_READS : Cause.write;
  }

  /** Passes on the takes whose time is over, or whose worker has been called or has stopped. */
  turn(nowMs: number): void {
    if (this.#takes.length === 0) return;
    const { waiters } = this.#deps;
    const leads = this.#leads;
    // If two workers of one client wait, nothing tells whose take this is.
    this.#releaseIf((take) => !leads || take.dueMs <= nowMs || waiters.waitsOf(take.worker) !== 1);
  }

  /** Passes on the takes of a session whose commands have run far ahead of them. */
  #makeWay(bytes: Uint8Array, start: number, end: number): void {
    let last = start;
    for (let at = start; at < end; at = frameEnd(bytes, at)) last = at;
    if (frameWindow(bytes, last) < MAX_WINDOW) return;
    const session = frameSession(bytes, last);
    this.#releaseIf((take) => take.session === session);
  }

  #releaseIf(isDue: (take: DeferredTake) => boolean): void {
    const due = this.#takes.filter(isDue);
    if (due.length === 0) return;
    this.#takes = this.#takes.filter((take) => !isDue(take));
    for (const take of due) this.#release(take);
    this.#deps.loop.causes |= Cause.write;
  }

  get #leads(): boolean {
    const { core, loop } = this.#deps;
    return core.role === 'leader' && !core.transferring && !loop.stopped;
  }

  #defer(bytes: Uint8Array, at: number, next: number, sink: Sink): void {
    const { loop, options, pipeline, state } = this.#deps;
    const body = at + WRITE_HEADER_BYTES;
    const stock = state.stock(bytes.subarray(body, next));
    const queued = pipeline.batcher.queuedCommands;
    // In a queue with a limit, the ack that precedes this take may make a job available.
    const findsNothing = stock?.ready === 0 && stock.isLimited !== true && queued <= MAX_QUEUED;
    const topic = findsNothing ? state.topicOf(bytes, body, next) : null;
    // A take that is sent again may have got a job the first time.
    if (topic !== null && this.#takes.length < MAX_TAKES && !state.isRepeat(bytes, at)) {
      const session = frameSession(bytes, at);
      this.#takes.push({
        frame: copyOf(bytes, at, next),
        recipient: recipientOf(sink),
        worker: workerOf(topic, session),
        session,
        dueMs:
          loop.now +
          Math.min(options.electionTimeoutMs / 2, stock?.mayWaitLong === true ? MAX_TAKE_MS : SHORT_TAKE_MS),
      });
      return;
    }
    this.#next.submit(bytes, at, next, sink);
    if (stock === null && pipeline.batcher.queuedCommands === queued + 1)
      pipeline.defer(loop.now + COMMAND_MS);
  }

  /**
   * Passes on a deferred take. If its client has disconnected, the take is dropped, because nobody would
   * execute its job.
   */
  #release({ frame, recipient: { sink } }: DeferredTake): void {
    if (sink === null) return;
    const { connected, replies } = this.#deps;
    if (sink.peer === undefined || (connected.has(sink.peer) && this.#leads))
      this.#next.submit(frame, 0, frame.length, sink);
    else
      replies.refuseRun(
        frame,
        0,
        frame.length,
        sink,
        Status.noLeader,
        'the leader changed or was disconnected while the take request was waiting: send it again',
      );
  }
}
