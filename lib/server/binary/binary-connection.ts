import { performance } from 'node:perf_hooks';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import {
  encodeError,
  encodeLeader,
  encodeNotice,
  encodeWelcome,
  type ErrorBody,
  frameKind,
  negotiateVersion,
  type Welcome,
} from '../../../protocol/client/client-codec.ts';
import type { Notice } from '../../../protocol/client/client-control.ts';
import { encodePositions } from '../../../protocol/client/position.ts';
import { UploadReporter } from '../../../protocol/client/upload-reporter.ts';
import { frameEnd } from '../../../protocol/client/write-frame.ts';
import { Kind, PREAMBLE_BYTES } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { releaseBuffer } from '../../../protocol/spare-buffers.ts';
import { welcomeOf } from '../../client/link/local-channel.ts';
import type { AnswerMemory } from '../../node/0-base/loop/replies.ts';
import type { LeaderInfo } from '../../node/5-leadership/leader-watch.ts';
import { REVOKED } from '../access/auth-context.ts';
import { FREE_BYTES } from '../memory/input-memory.ts';
import { ConnectionTakes } from '../memory/take-memory.ts';
import { LargeAnswers } from './large-answers.ts';
import { Connection, FIRST_OUT_BYTES } from '../connections/connection.ts';
import { FlowHold } from '../connections/flow.ts';
import { INTERNALS } from '../../node/8-api/requests/internals.ts';

/** Queries about the node and the cluster, and the requests of subscribers. No rate limits them. */
const FREE_KINDS: ReadonlySet<number> = new Set([
  Kind.ping,
  Kind.status,
  Kind.admin,
  Kind.login,
  Kind.subscribe,
  Kind.unsubscribe,
  Kind.receive,
]);

/**
 * From this many unanswered requests on, a memory shortage alone no longer makes the node defer a
 * connection's queries.
 */
const MAX_WAITING_REQUESTS = 1024;
/** A busy connection gets a `position` frame at most once in this interval of cluster time. */
const POSITION_MS = 10;

/** A client of the binary protocol: preamble, welcome, then frames in both directions, which need no translation. */
export class BinaryConnection extends Connection {
  readonly protocol = 'binary';
  readonly #uploads = new UploadReporter(() => performance.now());
  readonly memoryPerByte = 2;
  /** The library sends its renewals and acknowledgements on the same connection, behind the upload. */
  readonly uploadsSkipLine = true;
  readonly takes: ConnectionTakes = new ConnectionTakes(
    this.server.memory.takes,
    this.server.node,
    this.socket,
  );
  #nextPositionMs = 0;
  /** Null until the first large answer. */
  #large: LargeAnswers | null = null;
  /** The number of large answers in `out` that are known to be those of queries. */
  #largeReads = 0;

  /** @param head has the whole preamble, unless the client did not send it in time */
  override start(head: Buffer): void {
    try {
      if (head.length < PREAMBLE_BYTES)
        throw new CordwoodError('PROTOCOL_ERROR', 'the client did not send the protocol preamble in time');
      const welcome = this.#welcome(negotiateVersion(head, 0));
      this.#send((out) => encodeWelcome(out, welcome));
    } catch (error) {
      this.fail(error);
      return;
    }
    super.start(head.subarray(PREAMBLE_BYTES));
  }

  read(chunk: Buffer, maxMs: number): number {
    const { intake } = this;
    const before = intake.pendingBytes;
    const taken = intake.feed(chunk, maxMs);
    if (intake.pendingBytes < before + taken) this.flow.takeUpload()?.release();
    const notice = this.#uploads.count(taken, intake.pendingBytes > 0);
    // Every version of the protocol that has `position` frames also has `notice` frames. Other clients may not expect them.
    if (notice !== null && intake.wantsPositions) this.#notify(notice);
    return taken;
  }

  /** A consumer on a slow link may never have read all its answers, so its queries would wait as long as the shortage lasts. */
  protected get mustProceed(): boolean {
    return this.flow.unsent.holdsOnlyCopies || this.flow.unanswered >= MAX_WAITING_REQUESTS;
  }

  override get full(): boolean {
    return super.full || this.#large?.isCrowded === true;
  }

  /** See `Sink.admitsAnswer`. */
  admitsAnswer(bytes: number, isLocal: boolean, answerAgain: () => void): boolean {
    this.#large ??= new LargeAnswers(this.server.memory, this);
    const isAdmitted = this.#large.admit(
      { kind: isLocal ? 'changes' : 'read', bytes, isCopy: true },
      answerAgain,
    );
    if (isAdmitted) this.#largeReads++;
    else this.#dropAnswer(bytes);
    return isAdmitted;
  }

  /** See `Sink.reserveAnswer`. */
  reserveAnswer(bytes: number): AnswerMemory {
    return (this.#large ??= new LargeAnswers(this.server.memory, this)).reserve(bytes);
  }

  /** The buffer has grown for the answer, and would keep that size while the connection waits. */
  #dropAnswer(bytes: number): void {
    const { out } = this;
    const { buffer, position } = out;
    out.leave(FIRST_OUT_BYTES);
    out.bytes(buffer, 0, position - bytes);
    releaseBuffer(buffer);
  }

  override beginsRequestForData(chunk: Buffer): boolean {
    return this.pendingBytes === 0 && chunk.length > 4 && !FREE_KINDS.has(frameKind(chunk, 0));
  }

  override tellLeader(leader: LeaderInfo | null): void {
    if (this.flow.has(FlowHold.ending) || this.auth?.needsLogin === true) return;
    const { clusterIdentity, levels, memberAddresses } = this.server.node[INTERNALS];
    this.#send((out) => encodeLeader(out, leader, levels, memberAddresses, clusterIdentity));
  }

  override onPermissionsChange(): void {
    if (this.flow.has(FlowHold.ending) || !this.flow.meter.hasBecomeLimited()) return;
    this.#notify({ limited: true });
  }

  override end(reason?: ErrorBody): void {
    super.end(reason);
    // Sends a notice now, because a pending query may keep the connection open for seconds, during which the
    // client could log in with its new token.
    if (reason === REVOKED && this.isBusy) this.#notify({ revoked: true });
  }

  protected sendAnswers(frames: ByteWriter): void {
    const { flow, intake } = this;
    if (flow.unsent.holdsOnlyCopies && this.socket.writableLength === 0) flow.unsent.holdsOnlyCopies = false;
    // A large answer that is not a query's may be a popped value, of which this is the only copy.
    // Reservations cannot identify those, because a reservation can precede its answer.
    const reserved = this.takes.addAnswered(frames, this.#large?.take());
    if (frames.position > FREE_BYTES && intake.hasWritten && countLarge(frames) > this.#largeReads) {
      flow.unsent.holdsOnlyCopies = true;
      this.takes.expectMore();
    }
    this.#largeReads = 0;
    const state = intake.wantsPositions ? this.server.node[INTERNALS].replica : undefined;
    if (state !== undefined && state.timeMs >= this.#nextPositionMs && this.auth?.needsLogin !== true) {
      this.#nextPositionMs = state.timeMs + POSITION_MS;
      encodePositions(frames, [state.termStart, { index: state.appliedIndex, timeMs: state.timeMs }]);
    }
    flow.send(frames, reserved);
    this.#large?.proceed();
  }

  protected sendError({ code, message }: ErrorBody): void {
    this.#send((out) => encodeError(out, code, message));
  }

  #notify(notice: Notice): void {
    this.#send((out) => encodeNotice(out, notice));
  }

  /** Sends a frame that answers no request. */
  #send(encode: (out: ByteWriter) => void): void {
    const out = new ByteWriter(256);
    encode(out);
    this.flow.send(out);
  }

  #welcome(version: number): Welcome {
    const { auth } = this;
    const { node } = this.server;
    const welcome: Welcome = {
      ...welcomeOf(node, version),
      limited: this.flow.meter.announce(),
      positions: true,
      progress: true,
      members: node[INTERNALS].memberAddresses,
    };
    // The address of another node is only for clients that may use the cluster.
    if (auth?.needsLogin === true)
      return {
        ...welcome,
        leader: null,
        members: undefined,
        levels: welcome.levels && null,
        auth: 'required',
        ...(auth.caller.lockout !== undefined && { authReason: auth.caller.lockout }),
      };
    return auth === null || auth.isOpen ? welcome : { ...welcome, auth: 'optional' };
  }
}

function countLarge({ buffer, position }: ByteWriter): number {
  let count = 0;
  for (let at = 0, end; at < position; at = end) {
    end = frameEnd(buffer, at);
    if (end - at > FREE_BYTES) count++;
  }
  return count;
}
