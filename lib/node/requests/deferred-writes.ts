import { copyOf, readU32 } from '../../../protocol/byte-writer.ts';
import { frameFlags, frameSession } from '../../../protocol/client/client-codec.ts';
import { sessionIdIn } from '../../../protocol/client/wait-ticket.ts';
import { DEFERRABLE, WRITE_HEADER_BYTES } from '../../../protocol/constants.ts';
import type { CommonDeps } from '../common-deps.ts';
import type { Pipeline, Submit } from '../loop/pipeline.ts';
import { type Recipient, recipientOf, type Sink } from '../loop/replies.ts';
import type { TakeRequest } from './waiter-line.ts';
import type { Waiters } from './waiters.ts';

/** How long a command waits for another write. */
const COMMAND_MS = 10;
/** How long a take waits for something to take. A worker that froze longer ago than this gets no job. */
const TAKE_MS = 50;
/** Beyond these limits, nothing waits. */
const MAX_FRAME_BYTES = 1024;
const MAX_TAKES = 256;
/** Only the start of a run is searched: a long one makes an entry anyway. */
const SEARCHED_FRAMES = 4;

interface DeferredTake {
  readonly frame: Uint8Array;
  readonly recipient: Recipient;
  readonly topic: number;
  readonly session: number;
  readonly dueMs: number;
}

export interface DeferredWritesDeps extends Pick<CommonDeps, 'core' | 'loop' | 'state'> {
  readonly pipeline: Pick<Pipeline, 'batcher' | 'defer'>;
  readonly waiters: Pick<Waiters, 'has'>;
}

/**
 * Lets commands with the flag `DEFERRABLE` wait at the leader, so that they need no entry of their own. A take that would
 * find nothing waits for a push: it is its worker's answer to the next call, sent in advance, and saves a round trip. Any
 * other command keeps its place, and waits in the open batch for the next write.
 */
export class DeferredWrites {
  readonly #deps: DeferredWritesDeps;
  readonly #passOn: Submit;
  /** Oldest first. */
  #takes: DeferredTake[] = [];

  constructor(deps: DeferredWritesDeps, passOn: Submit) {
    this.#deps = deps;
    this.#passOn = passOn;
  }

  get dueMs(): number {
    return this.#takes[0]?.dueMs ?? Infinity;
  }

  /** Passes on a run of writes, of which the first may wait. */
  submit(bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    let at = start;
    for (let left = SEARCHED_FRAMES; left > 0 && at < end && frameFlags(bytes, at) === DEFERRABLE; left--) {
      const next = at + 4 + readU32(bytes, at);
      // The answers to a forwarded run return together, so one take would delay them all.
      if (sink.forwarded === true || next - at > MAX_FRAME_BYTES || !this.#leads) break;
      this.#defer(bytes, at, next, sink);
      at = next;
    }
    if (at < end) this.#passOn(bytes, at, end, sink);
  }

  /** Whether some take waits for this topic. */
  hasTakes(topic: number): boolean {
    return this.#takes.some((take) => take.topic === topic);
  }

  /** Passes on a take of this session. Returns false if none waits. */
  releaseTake(topic: number, session: number | undefined): boolean {
    const place = this.#takes.findIndex(
      (take) => take.topic === topic && take.session === session && take.recipient.sink !== null,
    );
    if (place >= 0) this.#release(this.#takes.splice(place, 1)[0]!);
    return place >= 0;
  }

  /** Called when a wait is over. Either there is something for the takes of its worker, or that has stopped. */
  waitEnded({ command, ticket }: Pick<TakeRequest, 'command' | 'ticket'>): void {
    if (this.#takes.length === 0) return;
    const [topic, session] = [this.#deps.state.topicOf(command, 0, command.length), sessionIdIn(ticket)];
    const takes = this.#takes.filter((take) => take.session === session && take.topic === topic);
    if (takes.length === 0) return;
    this.#takes = this.#takes.filter((take) => !takes.includes(take));
    for (const take of takes) this.#release(take);
    this.#deps.loop.wake();
  }

  /** Passes on the takes that cannot wait any longer. Called in each turn, before the leader proposes. */
  review(nowMs: number): void {
    const takes = this.#takes;
    while (takes.length > 0 && (takes[0]!.dueMs <= nowMs || !this.#leads)) this.#release(takes.shift()!);
  }

  get #leads(): boolean {
    const { core, loop } = this.#deps;
    return core.role === 'leader' && !core.transferring && !loop.stopped;
  }

  #defer(bytes: Uint8Array, at: number, next: number, sink: Sink): void {
    const { loop, pipeline, state, waiters } = this.#deps;
    const body = at + WRITE_HEADER_BYTES;
    const stock = state.stock(bytes.subarray(body, next));
    const topic = stock?.ready === 0 ? state.topicOf(bytes, body, next) : null;
    // A take that is sent again may have got a job the first time.
    if (
      topic !== null &&
      waiters.has(topic) &&
      this.#takes.length < MAX_TAKES &&
      !state.isRepeat(bytes, at)
    ) {
      const [frame, session] = [copyOf(bytes, at, next), frameSession(bytes, at)];
      this.#takes.push({ frame, recipient: recipientOf(sink), topic, session, dueMs: loop.now + TAKE_MS });
      return;
    }
    const queued = pipeline.batcher.queuedCommands;
    this.#passOn(bytes, at, next, sink);
    if (stock === null && pipeline.batcher.queuedCommands === queued + 1)
      pipeline.defer(loop.now + COMMAND_MS);
  }

  /** The take of a client that has gone is dropped: nobody would work on its job. */
  #release({ frame, recipient }: DeferredTake): void {
    if (recipient.sink !== null) this.#passOn(frame, 0, frame.length, recipient.sink);
  }
}
