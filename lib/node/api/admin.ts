import { ByteWriter, copyOf } from '../../../protocol/byte-writer.ts';
import {
  encodeAdminRequest,
  encodeErrorResponse,
  encodeResponse,
  frameFlags,
  frameRequestId,
} from '../../../protocol/client/client-codec.ts';
import { FRAME_HEADER_BYTES, Lane, Status } from '../../../protocol/constants.ts';
import { CordwoodError, messageOf } from '../../../protocol/errors.ts';
import { decodeFields, encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { peerFrame } from '../../../protocol/peer/peer-frame.ts';
import { encodeAdmin, encodeAdminReply } from '../../../protocol/peer/peer-transfer.ts';
import type { NodeId } from '../../core/types.ts';
import type { Transport } from '../../transport/transport.ts';
import type { Runtime } from '../../util/runtime.ts';
import { recipientOf, type Replies, type Sink } from '../loop/replies.ts';
import { readBarrier } from '../requests/catch-up.ts';
import { RequestIds } from '../requests/forwarder.ts';
import { adminOpOf, adminOps, type AdminParts } from './admin-ops.ts';

/** The longest time for which the answer to a drop is held back. */
const CATCH_UP_MS = 2_000;

/**
 * Handles requests about the cluster itself: members, changes of membership, leadership transfers and explanations. The
 * leader handles changes; other nodes pass them on.
 */
export class Admin {
  readonly relay: AdminRelay;
  readonly #parts: AdminParts;

  constructor(parts: AdminParts) {
    this.#parts = parts;
    this.relay = new AdminRelay(parts.transport, parts.replies, parts.loop.runtime);
  }

  /**
   * Takes one admin frame of a client. The frame is copied before the call returns, and answered through `sink`, now or
   * later.
   */
  take(bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    const { core, loop, replies, hibernation } = this.#parts;
    const frame = copyOf(bytes, start, end);
    const recipient = recipientOf(sink);
    const respond = (response: Uint8Array): void => {
      if (recipient.sink === null) return;
      sink.out.bytes(response);
      replies.touch(sink);
      // Answers may come when no turn is due, or after the last one.
      if (loop.stopped) replies.flush();
      else loop.wake();
    };
    const op = adminOpOf(frame, 0, frame.length);
    const known = adminOps.get(op);
    // An admin request needs the current state, not that from before the leader paused its heartbeats. Clients that
    // wait for something to take do not end that pause.
    if (core.role !== 'leader' || known?.isRoutine !== true) hibernation.end();
    if (core.role === 'leader' || core.leader === 0 || known?.isLocal === true)
      void this.#answer(frame, () => recipient.sink === null).then(respond);
    else if (op === 'mergedDrop') this.relay.pass(core.leader, frame, this.#afterCatchingUp(respond));
    else this.relay.pass(core.leader, frame, sink, op === 'waitToTake' ? stopWaiting(frame) : null);
  }

  /**
   * Returns a sink that holds the leader's answer back until this node knows what the leader has committed. Otherwise a
   * client that drops a name and then changes it here would lose that change, when this node hears of the drop.
   */
  #afterCatchingUp(respond: (response: Uint8Array) => void): Sink {
    const { loop, requests } = this.#parts;
    const out = new ByteWriter(128);
    const flush = (): void => {
      if (out.position === 0) return;
      const response = out.take();
      // The leader's answer is true even if the wait fails.
      const send = (): void => respond(response);
      const isDone = frameFlags(response, 0) === Status.ok && !loop.stopped;
      const limits = { deadlineMs: loop.now + CATCH_UP_MS };
      // A query must not be made while answers are being flushed.
      void Promise.resolve()
        .then(() => (isDone ? readBarrier(requests, loop.runtime, limits) : undefined))
        .then(send, send);
    };
    return { out, flush };
  }

  /** Takes a request that the node `peer` has passed on. It is not passed on again. */
  takePassed(peer: NodeId, token: number, bytes: Uint8Array, start: number, end: number): void {
    void this.#answer(copyOf(bytes, start, end)).then((response) => {
      this.relay.answer(peer, token, response);
    });
  }

  /** Resolves to the whole response frame; never rejects. `isGone` says whether the client has left. */
  async #answer(frame: Uint8Array, isGone = (): boolean => false): Promise<Uint8Array> {
    const out = new ByteWriter(512);
    const requestId = frame.length < FRAME_HEADER_BYTES ? 0 : frameRequestId(frame, 0);
    try {
      const result = await reading(() => this.#run(frame, isGone));
      encodeResponse(out, requestId, Status.ok, encodeValue(result));
    } catch (error) {
      const known = CordwoodError.is(error) ? error : internal(error);
      encodeErrorResponse(out, requestId, statusOfError(known), known.code, known.message);
    }
    return out.take();
  }

  #run(frame: Uint8Array, isGone: () => boolean): object | Promise<object> {
    const request = decodeFields(frame, FRAME_HEADER_BYTES, frame.length, 'admin');
    const name = request.string('op', 32);
    const op = adminOps.get(name);
    if (op === undefined)
      throw new CordwoodError('UNSUPPORTED', `admin: this node does not know ${JSON.stringify(name)}`);
    // If a misspelt `dryrun` were ignored, the change itself would be made.
    request.only(['op', ...op.fields]);
    return op.run(request, this.#parts, isGone);
  }
}

/** Returns the frame that ends the wait that `frame` asks for; null if it has no ticket. */
function stopWaiting(frame: Uint8Array): Uint8Array | null {
  try {
    const ticket = decodeFields(frame, FRAME_HEADER_BYTES, frame.length, 'admin').string('ticket');
    const out = new ByteWriter(128);
    encodeAdminRequest(out, 0, { op: 'stopWaiting', ticket });
    return out.take();
  } catch {
    return null;
  }
}

/** Blames mistakes in a request's fields on the client that sent it, not on another node. */
function reading<T>(read: () => T): T {
  try {
    return read();
  } catch (error) {
    if (!CordwoodError.is(error) || error.code !== 'PROTOCOL_ERROR') throw error;
    throw new CordwoodError('MALFORMED', error.message, { cause: error });
  }
}

/** Returns the status that makes a client do the right thing: try again, ask again, or report. */
function statusOfError(error: CordwoodError): Status {
  if (error.outcome === 'unknown') return Status.unknown;
  switch (error.code) {
    case 'NOT_LEADER':
    case 'NO_LEADER':
      return Status.noLeader;
    case 'SHUTTING_DOWN':
      return Status.shuttingDown;
    case 'UNSUPPORTED':
      return Status.unsupported;
    case 'MALFORMED':
      return Status.malformed;
    default:
      return Status.refused;
  }
}

function internal(cause: unknown): CordwoodError {
  const message = messageOf(cause);
  return new CordwoodError('OUTCOME_UNKNOWN', `admin: ${message}`, { cause });
}

interface Passed {
  readonly leader: NodeId;
  readonly requestId: number;
  readonly sink: Sink;
  /**
   * The frame that ends the request at the leader if its client disconnects; null if the request is carried out anyway.
   */
  readonly end: Uint8Array | null;
}

/**
 * Passes clients' admin requests on to the leader, and its answers back. Unlike forwarded commands, they may take
 * minutes, so only the loss of the leader ends the wait. The client has its own deadline.
 */
class AdminRelay {
  readonly #transport: Transport;
  readonly #replies: Replies;
  readonly #passed = new Map<number, Passed>();
  /** The tokens of each client's requests. */
  readonly #bySink = new Map<Sink, Set<number>>();
  readonly #tokens: RequestIds;

  constructor(transport: Transport, replies: Replies, runtime: Runtime) {
    this.#transport = transport;
    this.#replies = replies;
    this.#tokens = new RequestIds(runtime);
  }

  pass(leader: NodeId, frame: Uint8Array, sink: Sink, end: Uint8Array | null = null): void {
    const token = this.#tokens.next();
    const requestId = frameRequestId(frame, 0);
    if (this.#send(leader, token, frame)) {
      this.#passed.set(token, { leader, requestId, sink, end });
      const tokens = this.#bySink.get(sink);
      if (tokens === undefined) this.#bySink.set(sink, new Set([token]));
      else tokens.add(token);
    } else this.#refuse(sink, requestId, Status.noLeader, 'NO_LEADER', 'the leader cannot be reached');
  }

  /** Called with the leader's answer: a whole response frame in `bytes[start, end)`. */
  replied(from: NodeId, token: number, bytes: Uint8Array, start: number, end: number): void {
    const passed = this.#passed.get(token);
    if (passed?.leader !== from) return;
    this.#forget(token, passed.sink);
    passed.sink.out.bytes(bytes, start, end);
    this.#replies.touch(passed.sink);
  }

  /** Answers the request that came from `peer` under `token`. */
  answer(peer: NodeId, token: number, frame: Uint8Array): void {
    this.#transport.send(peer, Lane.data, peerFrame(encodeAdminReply, token, frame));
    this.#transport.flush();
  }

  /** Called when the connection to `peer` is lost. It may have carried out the requests that were sent to it. */
  lost(peer: NodeId): void {
    for (const [token, { leader }] of this.#passed)
      if (leader === peer) this.#giveUp(token, 'the leader was lost before it answered');
  }

  /** Called when this node stops. */
  close(): void {
    for (const token of this.#passed.keys())
      this.#giveUp(token, 'the node stopped before the leader answered');
  }

  detach(sink: Sink): void {
    for (const token of this.#bySink.get(sink) ?? []) {
      const { end, leader } = this.#passed.get(token)!;
      this.#passed.delete(token);
      // Nothing waits for the answer to this frame.
      if (end !== null) this.#send(leader, this.#tokens.next(), end);
    }
    this.#bySink.delete(sink);
  }

  #send(leader: NodeId, token: number, frame: Uint8Array): boolean {
    if (!this.#transport.send(leader, Lane.data, peerFrame(encodeAdmin, token, frame))) return false;
    this.#transport.flush();
    return true;
  }

  #giveUp(token: number, why: string): void {
    const { sink, requestId } = this.#passed.get(token)!;
    this.#forget(token, sink);
    this.#refuse(sink, requestId, Status.unknown, 'OUTCOME_UNKNOWN', why);
  }

  #forget(token: number, sink: Sink): void {
    this.#passed.delete(token);
    const tokens = this.#bySink.get(sink);
    tokens?.delete(token);
    if (tokens?.size === 0) this.#bySink.delete(sink);
  }

  #refuse(sink: Sink, requestId: number, status: Status, code: string, message: string): void {
    encodeErrorResponse(sink.out, requestId, status, code, message);
    this.#replies.touch(sink);
  }
}
