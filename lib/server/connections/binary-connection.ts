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
import { Kind, PREAMBLE_BYTES } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { releaseBuffer } from '../../../protocol/spare-buffers.ts';
import { welcomeOf } from '../../client/link/local-channel.ts';
import type { LeaderInfo } from '../../node/members/leader-watch.ts';
import { REVOKED } from '../access/auth-context.ts';
import type { Reservation } from '../memory/memory-pool.ts';
import { Connection, FIRST_OUT_BYTES } from './connection.ts';
import { Hold } from './flow.ts';

/** Questions about the node and the cluster, and the requests of subscribers. No rate limits them. */
const FREE_KINDS: ReadonlySet<number> = new Set([
  Kind.ping,
  Kind.status,
  Kind.admin,
  Kind.login,
  Kind.subscribe,
  Kind.unsubscribe,
  Kind.receive,
]);

/** A busy connection is told its position once in so much of the cluster's time. */
const POSITION_MS = 10;

/** A client of the binary protocol: preamble, welcome, then frames in both directions, which need no translation. */
export class BinaryConnection extends Connection {
  readonly protocol = 'binary';
  readonly #uploads = new UploadReporter(() => performance.now());
  readonly memoryPerByte = 2;
  #nextPositionMs = 0;
  /** The memory of the large answers in `out`, and of those that the node is about to write. */
  readonly #reserved: Reservation[] = [];
  /** The reservations of answers that the node has dropped, and their total size. */
  #awaited: Set<Reservation> | null = null;
  #awaitedBytes = 0;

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

  /** Further queries wait, too, once enough answers wait for memory. */
  override get full(): boolean {
    return super.full || this.#awaitedBytes > this.server.memory.pauseOutputBytes;
  }

  /** See `Sink.admitsAnswer`. */
  admitsAnswer(bytes: number, answerAgain: () => void): boolean {
    const reservation = this.server.memory.reserveForRead({ bytes, isCopy: true });
    const keep = (): void => {
      reservation.keep(bytes);
      this.#reserved.push(reservation);
    };
    if (this.#awaited === null) {
      this.#awaited = new Set();
      this.socket.once('close', () => {
        for (const { release } of [...this.#awaited!, ...this.#reserved]) release();
      });
    }
    if (reservation.isGranted) {
      keep();
      return true;
    }
    this.#dropAnswer(bytes);
    this.#awaited.add(reservation);
    this.#awaitedBytes += bytes;
    void reservation.settled().then(() => {
      this.#awaited!.delete(reservation);
      this.#awaitedBytes -= bytes;
      keep();
      answerAgain();
    });
    return false;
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
    if (this.flow.has(Hold.ending) || this.auth?.needsLogin === true) return;
    const { levels, memberAddresses } = this.server.node;
    this.#send((out) => encodeLeader(out, leader, levels, memberAddresses));
  }

  override onPermissionsChange(): void {
    if (this.flow.has(Hold.ending) || !this.flow.meter.hasBecomeLimited()) return;
    this.#notify({ limited: true });
  }

  override end(reason?: ErrorBody): void {
    super.end(reason);
    // A query may keep the connection open for seconds, and the client could log in with its new token meanwhile.
    if (reason === REVOKED && this.isBusy) this.#notify({ revoked: true });
  }

  protected sendAnswers(frames: ByteWriter): void {
    const state = this.intake.wantsPositions ? this.server.node.replica : undefined;
    if (state !== undefined && state.timeMs >= this.#nextPositionMs && this.auth?.needsLogin !== true) {
      this.#nextPositionMs = state.timeMs + POSITION_MS;
      encodePositions(frames, [state.termStart, { index: state.appliedIndex, timeMs: state.timeMs }]);
    }
    this.flow.send(frames, this.#reserved.length === 0 ? undefined : this.#reserved.splice(0));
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
      positions: node.replica && true,
      progress: true,
      members: node.memberAddresses,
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
