import { ByteWriter, copyOf } from '../../../../protocol/byte-writer.ts';
import {
  encodeAdminRequest,
  encodeErrorResponse,
  encodeResponse,
  frameFlags,
  frameRequestId,
} from '../../../../protocol/client/client-codec.ts';
import { FRAME_HEADER_BYTES, Lane, Limits, PeerKind, Status } from '../../../../protocol/constants.ts';
import { CordwoodError, messageOf } from '../../../../protocol/errors.ts';
import { type DecodedMap, decodeFields, encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { peerFrame } from '../../../../protocol/peer/peer-frame.ts';
import {
  decodeForward,
  encodeAdminReply,
  FORWARD_HEADER_BYTES,
} from '../../../../protocol/peer/peer-transfer.ts';
import type { NodeId } from '../../../core/types.ts';
import type { PeerFrames } from '../../0-base/hooks/hooks.ts';
import { recipientOf, type Sink } from '../../0-base/loop/replies.ts';
import { beginWait } from './wait-ops.ts';
import type { AdminOp } from '../../4-serve-requests/services/node-service.ts';
import { adminOps, adminOpsOf, type AdminDeps } from './admin-ops.ts';
import { AdminReceipts, type AdminReceiptsDeps } from './admin-receipts.ts';
import { forRemoteCaller } from '../../../util/remote-error.ts';
import { AdminRelay, errorResponse, type Respond } from '../admin-relay.ts';

/** The longest time for which the leader's answer is held back. */
const CATCH_UP_MS = 2_000;

const READY = encodeValue({ ready: true });
const NOT_READY = encodeValue({ ready: false });
const FIELDS_OF_WAIT = ['op', 'idempotencyKey', ...adminOps.get('waitToTake')!.fields];

/**
 * Handles requests about the cluster itself: members, changes of membership, leadership transfers and explanations. The
 * leader handles changes; other nodes pass them on.
 */
export class Admin {
  readonly peerFrames: PeerFrames = {
    kinds: [PeerKind.admin, PeerKind.adminReply],
    handle: (from, kind, bytes, start, end) => {
      const token = decodeForward(bytes, start, end);
      const body = start + FORWARD_HEADER_BYTES;
      if (kind === PeerKind.admin) this.#handleRelayed(from, token, bytes, body, end);
      else this.relay.replied(from, token, bytes, body, end);
    },
  };
  readonly ops: ReadonlyMap<string, AdminOp>;
  readonly relay: AdminRelay;
  readonly #deps: AdminDeps;
  readonly #receipts: AdminReceipts;

  constructor(deps: AdminDeps & AdminReceiptsDeps) {
    this.#deps = deps;
    this.#receipts = new AdminReceipts(deps);
    this.ops = adminOpsOf(deps);
    this.relay = new AdminRelay(deps);
  }

  /**
   * Handles one admin frame of a client. The frame is copied before the call returns, and answered through `sink`, now or
   * later.
   */
  handle(bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    const { core, loop, replies, quiescence } = this.#deps;
    const request = requestIn(bytes, start, end);
    const name = request?.get('op');
    if (name === 'waitToTake' && core.role === 'leader' && !loop.stopped) {
      this.#wait(request!, frameRequestId(bytes, start), sink);
      return;
    }
    const frame = copyOf(bytes, start, end);
    const recipient = recipientOf(sink);
    const respond: Respond = (response) => {
      if (recipient.sink === null) return;
      sink.out.bytes(response);
      replies.touch(sink);
      // Answers may come when no turn is due, or after the last one.
      if (loop.stopped) replies.flush();
      else loop.wake();
    };
    const known = typeof name === 'string' ? this.ops.get(name) : undefined;
    // An admin request needs the current state, not that from before the leader paused its heartbeats. Clients that
    // wait for something to take do not end that pause.
    if (core.role !== 'leader' || known?.isRoutine !== true) quiescence.end();
    // A node that has stopped would miss the leader's answer.
    const hasOtherLeader = core.role !== 'leader' && core.leader !== 0 && !loop.stopped;
    const { removal } = this.#deps.registry;
    if (removal !== null && known !== undefined && known.isLocal !== true)
      respond(removedResponse(frameRequestId(frame, 0), removal));
    else if (!hasOtherLeader || known?.isLocal === true)
      void this.#answer(frame, () => recipient.sink === null).then(respond);
    else if (known?.catchesUp === true)
      this.relay.pass(frame, sink, (answer) => void this.#catchUp(answer).then(respond));
    else this.relay.pass(frame, sink, respond, cancellationOf(known, frame));
  }

  /** Answers a worker's wait without promises. With them, each job's notification would miss the current turn, and need another. */
  #wait(request: DecodedMap, requestId: number, sink: Sink): void {
    const { replies } = this.#deps;
    const recipient = recipientOf(sink);
    const isGone = (): boolean => recipient.sink === null;
    const settle = (isReady: boolean, count = 1): void => {
      if (isGone()) return;
      const body = count > 1 ? encodeValue({ ready: true, count }) : isReady ? READY : NOT_READY;
      encodeResponse(sink.out, requestId, Status.ok, body);
      replies.touch(sink);
    };
    const fail = (error: unknown): void => {
      if (isGone()) return;
      sink.out.bytes(errorResponse(requestId, errorForClient(error)));
      replies.touch(sink);
    };
    try {
      request.only(FIELDS_OF_WAIT);
      beginWait(request, this.#deps, { isGone, settle, fail });
    } catch (error) {
      fail(error);
    }
  }

  /** Holds the leader's answer back until this node knows what the leader has committed. */
  async #catchUp(response: Uint8Array): Promise<Uint8Array> {
    const deadlineMs = this.#deps.loop.now + CATCH_UP_MS;
    // The leader's answer is true even if the wait fails.
    if (frameFlags(response, 0) === Status.ok)
      await this.#deps.readRouter.barrier({ deadlineMs }).catch(() => undefined);
    return response;
  }

  /** Handles a request that the node `peer` has passed on. It is not passed on again. */
  #handleRelayed(peer: NodeId, token: number, bytes: Uint8Array, start: number, end: number): void {
    const { transport } = this.#deps;
    void this.#answer(copyOf(bytes, start, end)).then((response) => {
      transport.send(peer, Lane.data, peerFrame(encodeAdminReply, token, response));
      transport.flush();
    });
  }

  /** Resolves to the whole response frame; never rejects. `isGone` says whether the client has left. */
  async #answer(frame: Uint8Array, isGone = (): boolean => false): Promise<Uint8Array> {
    const requestId = frame.length < FRAME_HEADER_BYTES ? 0 : frameRequestId(frame, 0);
    try {
      const body = await this.#run(frame, isGone);
      const out = new ByteWriter(512);
      encodeResponse(out, requestId, Status.ok, body);
      return out.take();
    } catch (error) {
      return errorResponse(requestId, errorForClient(error));
    }
  }

  /** Resolves to the body of the answer. */
  async #run(frame: Uint8Array, isGone: () => boolean): Promise<Uint8Array> {
    const request = decodeFields(frame, FRAME_HEADER_BYTES, frame.length, 'admin');
    const name = request.string('op', 32);
    const op = this.ops.get(name);
    if (op === undefined)
      throw new CordwoodError(
        'UNSUPPORTED',
        `admin: this node does not know the operation ${JSON.stringify(name)}`,
      );
    // If a misspelt `dryrun` were ignored, the change itself would be made.
    request.only(['op', 'idempotencyKey', ...op.fields]);
    const run = async (checkpoint?: unknown): Promise<Uint8Array> =>
      encodeValue(await op.run(request, { isGone, checkpoint }));
    // A request that changes nothing must not use up the key: the real request may follow a dry run with the
    // same options.
    const changes = op.isLocal !== true && op.isRoutine !== true && !request.flag('dryRun');
    if (!request.has('idempotencyKey') || !changes) return run();
    const key = request.string('idempotencyKey');
    if (key === '' || Buffer.byteLength(key) > Limits.maxIdempotencyKeyBytes)
      throw new CordwoodError(
        'MALFORMED',
        `an idempotency key must be 1 to ${Limits.maxIdempotencyKeyBytes} bytes long`,
      );
    // Normalize the fields, so that a retry has the same digest: it may have a shorter timeout, or omit a
    // flag that was false.
    const values = op.fields.map((field) => (field === 'timeoutMs' ? false : (request.get(field) ?? false)));
    const content = encodeValue([name, ...values]);
    const checkpoint = (): unknown => op.checkpoint?.() ?? true;
    const { awaitsKeys = false } = op;
    return this.#receipts.runOnce({ key, content, awaitsKeys, checkpoint, run });
  }
}

/** Returns the frame that cancels the request in `frame` at the leader; null if it cannot be cancelled. */
function cancellationOf(op: AdminOp | undefined, frame: Uint8Array): Uint8Array | null {
  if (op?.cancellation === undefined) return null;
  try {
    const out = new ByteWriter(128);
    encodeAdminRequest(
      out,
      0,
      op.cancellation(decodeFields(frame, FRAME_HEADER_BYTES, frame.length, 'admin')),
    );
    return out.take();
  } catch {
    // The leader refuses the request.
    return null;
  }
}

/** Returns null for a frame without fields. */
function requestIn(bytes: Uint8Array, start: number, end: number): DecodedMap | null {
  try {
    return decodeFields(bytes, start + FRAME_HEADER_BYTES, end, 'admin');
  } catch {
    return null;
  }
}

/** Blames mistakes in a request's fields on the client that sent it, not on another node. */
function errorForClient(error: unknown): CordwoodError {
  if (!CordwoodError.is(error)) return new CordwoodError('OUTCOME_UNKNOWN', `admin: ${messageOf(error)}`);
  if (error.code !== 'PROTOCOL_ERROR') return forRemoteCaller(error);
  return new CordwoodError('MALFORMED', error.message, { cause: error });
}

/** The status makes clients try another node. */
function removedResponse(requestId: number, message: string): Uint8Array {
  const out = new ByteWriter(256);
  encodeErrorResponse(out, requestId, Status.noLeader, 'NODE_REMOVED', message);
  return out.take();
}
