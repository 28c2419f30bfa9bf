import { ByteWriter, copyOf } from '../../../../protocol/byte-writer.ts';
import { encodeErrorResponse, frameFlags, frameRequestId } from '../../../../protocol/client/client-codec.ts';
import { frameEnd } from '../../../../protocol/client/write-frame.ts';
import { DEFERRABLE, Lane, MAX_PEER_BODY_BYTES, Status } from '../../../../protocol/constants.ts';
import {
  encodeForward,
  encodeForwardReply,
  FORWARD_HEADER_BYTES,
} from '../../../../protocol/peer/peer-transfer.ts';
import type { NodeId } from '../../../core/types.ts';
import type { Transport } from '../../../transport/transport.ts';
import type { Runtime } from '../../../util/runtime.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import { type Recipient, recipientOf, type Sink } from '../../0-base/loop/replies.ts';
import type { DeadConnectionDetector } from '../../1-sensors/peers/dead-connection-detector.ts';
import type { ReplyOutbox } from './reply-outbox.ts';
import type { LinkChecks } from '../../3-apply-writes/links/link-checks.ts';

/** Most bytes of answers in one frame, unless a single answer is larger. All other frames on the lane wait for it. */
const MAX_REPLY_BYTES = 1 << 20;

/** A larger answer exceeds what a peer accepts in one frame. The client can get it only from the leader itself. */
const MAX_ANSWER_BYTES = MAX_PEER_BODY_BYTES;

interface ForwarderDeps extends Pick<CommonDeps, 'transport' | 'replies' | 'runtime'> {
  readonly deadConnections: Pick<DeadConnectionDetector, 'sentData'>;
  readonly links: Pick<LinkChecks, 'isCutFromLeader'>;
}

interface ForwardedRun {
  readonly leader: NodeId;
  /** The forward frame as it was sent. The run's own frames are at its end; those from `at` on have no answer yet. */
  readonly frame: Uint8Array;
  at: number;
  readonly sinceMs: number;
  readonly recipient: Recipient;
}

/**
 * The follower's half of "any node takes any request": it sends runs to the leader unchanged, and passes the answers on
 * without reading them.
 */
export class Forwarder {
  readonly #deps: ForwarderDeps;
  readonly #runs = new Map<number, ForwardedRun>();
  readonly #tokens: RequestIds;
  #bytes = 0;

  constructor(deps: ForwarderDeps) {
    this.#deps = deps;
    this.#tokens = new RequestIds(deps.runtime);
  }

  /** Bytes of runs that have not been answered. */
  get bytes(): number {
    return this.#bytes;
  }

  forward(leader: NodeId, bytes: Uint8Array, start: number, end: number, sink: Sink, nowMs: number): void {
    let from = start;
    for (let at = start, next: number; at < end; at = next) {
      next = frameEnd(bytes, at);
      if (frameFlags(bytes, at) !== DEFERRABLE) continue;
      // The answers to a run return together, so a command that may wait at the leader travels alone.
      if (from < at) this.#send(leader, bytes, from, at, sink, nowMs);
      this.#send(leader, bytes, at, next, sink, nowMs);
      from = next;
    }
    if (from < end) this.#send(leader, bytes, from, end, sink, nowMs);
  }

  #send(leader: NodeId, bytes: Uint8Array, start: number, end: number, sink: Sink, nowMs: number): void {
    const { deadConnections, replies, transport } = this.#deps;
    const token = this.#tokens.next();
    const out = new ByteWriter(FORWARD_HEADER_BYTES + end - start);
    encodeForward(out, token, bytes, start, end);
    const frame = out.buffer.subarray(0, out.position);
    // A run would wait on a failed link until its timeout. A refusal lets the client try another node.
    if (this.#deps.links.isCutFromLeader || !transport.send(leader, Lane.data, [frame])) {
      // The run was never sent, so it is certainly not applied.
      replies.refuseRun(bytes, start, end, sink, Status.noLeader, 'the leader cannot be reached');
      return;
    }
    deadConnections.sentData(leader, nowMs);
    const recipient = recipientOf(sink);
    this.#runs.set(token, { leader, frame, at: FORWARD_HEADER_BYTES, sinceMs: nowMs, recipient });
    this.#bytes += frame.length;
  }

  /** Passes on answers to the run `token`: all remaining ones, unless there are `more`. */
  replied(leader: NodeId, token: number, bytes: Uint8Array, start: number, end: number, more: boolean): void {
    const run = this.#runs.get(token);
    if (run?.leader !== leader) return;
    if (more) {
      // Answers come in the order of the requests. If later answers are lost, only their own outcomes are unknown.
      for (let at = start; at < end && run.at < run.frame.length; at = frameEnd(bytes, at))
        run.at = frameEnd(run.frame, run.at);
    } else this.#drop(token, run);
    const { sink } = run.recipient;
    if (sink === null) return;
    sink.out.bytes(bytes, start, end);
    this.#deps.replies.touch(sink);
  }

  /**
   * Called when `leader` no longer leads or cannot be reached. This node cannot know whether the leader got the runs in
   * time.
   */
  lost(leader: NodeId): void {
    for (const [token, run] of this.#runs) {
      if (run.leader === leader)
        this.#giveUp(token, run, 'the connection to the leader was lost before it answered');
    }
  }

  /** Ends runs that were sent before `beforeMs`, because their answers were lost on the way. */
  expire(beforeMs: number): void {
    for (const [token, run] of this.#runs) {
      if (run.sinceMs >= beforeMs) return;
      this.#giveUp(token, run, 'the leader did not answer in time');
    }
  }

  /** Ends the runs that were sent to a former leader before `beforeMs`. It may have frozen after it announced its stop. */
  expireAtFormerLeaders(leader: NodeId, beforeMs: number): void {
    for (const [token, run] of this.#runs) {
      if (run.sinceMs >= beforeMs) return;
      if (run.leader !== leader) this.#giveUp(token, run, 'the former leader did not answer in time');
    }
  }

  #giveUp(token: number, run: ForwardedRun, message: string): void {
    this.#drop(token, run);
    const { frame, at, recipient } = run;
    if (recipient.sink === null) return;
    this.#deps.replies.refuseRun(frame, at, frame.length, recipient.sink, Status.unknown, message);
  }

  #drop(token: number, run: ForwardedRun): void {
    this.#runs.delete(token);
    this.#bytes -= run.frame.length;
  }
}

/**
 * The leader's half: it returns the answers to one forwarded run to the node from which the run came. All of them are
 * sent together and in the order of the requests, because that node forgets the run with the last frame of a flush.
 */
export class RemoteSink implements Sink {
  readonly forwarded = true;
  readonly out: ByteWriter = new ByteWriter(256);
  readonly #transport: Transport;
  readonly peer: NodeId;
  readonly #token: number;
  readonly #outbox: ReplyOutbox | undefined;
  /** The ids of the requests, if their answers are not written in one turn. */
  #awaited: number[] | null = null;
  /** The number and size of the answers in `out` at the last flush that found some missing. */
  #answers = 0;
  #answerBytes = 0;

  constructor(transport: Transport, peer: NodeId, token: number, outbox?: ReplyOutbox) {
    this.#transport = transport;
    this.peer = peer;
    this.#token = token;
    this.#outbox = outbox;
  }

  answerTogether(bytes: Uint8Array, start: number, end: number): void {
    this.#awaited ??= framesOf(bytes, start, end).map((frame) => frameRequestId(frame, 0));
  }

  flush(): void {
    if (this.#awaited !== null && !this.#putInOrder(this.#awaited)) return;
    const { buffer, position } = this.out;
    for (let start = 0; start < position;) {
      let end = start;
      do end = frameEnd(buffer, end);
      while (end < position && frameEnd(buffer, end) - start <= MAX_REPLY_BYTES);
      const fits = end - start <= MAX_ANSWER_BYTES;
      const answers = fits ? buffer : tooLarge(buffer, start);
      const from = fits ? start : 0;
      const to = fits ? end : answers.length;
      const frame = new ByteWriter(FORWARD_HEADER_BYTES + to - from);
      encodeForwardReply(frame, this.#token, answers, from, to, end < position);
      const reply = frame.buffer.subarray(0, frame.position);
      if (!this.#transport.send(this.peer, Lane.data, [reply])) {
        // Only a complete reply can be sent later: after a lost part, the next answers would be taken for the lost ones.
        // The follower detects any other loss by its timeout.
        if (start === 0 && end === position) this.#outbox?.keep(this.peer, reply);
        break;
      }
      start = end;
    }
    this.out.clear();
  }

  /** Returns false if answers are still missing. */
  #putInOrder(requestIds: readonly number[]): boolean {
    const { buffer, position } = this.out;
    for (; this.#answerBytes < position; this.#answers++)
      this.#answerBytes = frameEnd(buffer, this.#answerBytes);
    if (this.#answers < requestIds.length) return false;
    this.#answers = this.#answerBytes = 0;
    const answers = framesOf(copyOf(buffer, 0, position), 0, position);
    const places = new Map(requestIds.map((id, at) => [id, at]));
    const placeOf = (answer: Uint8Array): number => places.get(frameRequestId(answer, 0))!;
    this.out.clear();
    for (const answer of answers.sort((a, b) => placeOf(a) - placeOf(b))) this.out.bytes(answer);
    return true;
  }
}

function framesOf(bytes: Uint8Array, start: number, end: number): Uint8Array[] {
  const frames: Uint8Array[] = [];
  for (let at = start; at < end; at += frames.at(-1)!.length)
    frames.push(bytes.subarray(at, frameEnd(bytes, at)));
  return frames;
}

/** Returns an error that replaces the answer at `at`. Without it, the answers after it would not arrive, either. */
function tooLarge(answers: Uint8Array, at: number): Uint8Array {
  const out = new ByteWriter(64);
  const text =
    'the request ran, but its response is too large to be forwarded: ' +
    'only a client connected to the leader can receive it';
  encodeErrorResponse(out, frameRequestId(answers, at), Status.unknown, 'TOO_LARGE', text);
  return out.take();
}

const MAX_TOKEN = 0xffffffff;

/**
 * Ids for requests to other nodes, by which their answers are recognised. The first id is random, because a node that
 * has just started may receive answers to the process before it, and these must match none of its own requests. With
 * ids counted from 1, a client could get the answer to another client's command, and a read could be served at an index
 * from before it was sent (stack-chaos seed 89).
 */
export class RequestIds {
  #next: number;

  constructor(runtime: Runtime) {
    this.#next = Math.max(1, runtime.random());
  }

  /** Returns a number from 1 to 2³² − 1. */
  next(): number {
    const token = this.#next;
    this.#next = token === MAX_TOKEN ? 1 : token + 1;
    return token;
  }
}
