import type { Socket } from 'node:net';
import { setTimeout } from 'node:timers';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { releaseBuffer, takeBuffer } from '../../../protocol/spare-buffers.ts';
import type { ErrorBody } from '../../../protocol/client/client-codec.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { Recipient } from '../../node/0-base/loop/replies.ts';
import type { LeaderInfo } from '../../node/5-leadership/leader-watch.ts';
import { isEncrypted } from '../../transport/tls/tls-acceptor.ts';
import { LAST_ANSWERS_MS, NO_LOGIN, refusalOf, type AuthContext } from '../access/auth-context.ts';
import { FREE_BYTES } from '../memory/input-memory.ts';
import { listedCaller, type ListedCaller, type ListedConnection } from '../overview/client-table.ts';
import { remoteOf, remoteText } from '../proxies.ts';
import { discardInput, inputDeadline } from '../rounds.ts';
import type { ServerState } from './server-state.ts';
import { Flow, type FlowConnection, FlowHold } from './flow.ts';
import { Intake, type IntakeConnection } from './intake.ts';
import { FULL } from './reserved-places.ts';

/** Initial size of the buffer for answers: most connections never have many at once. */
export const FIRST_OUT_BYTES: number = 1 << 10;
/** How much of an incomplete request a connection may hold before a required login. */
const MAX_BYTES_BEFORE_LOGIN = 64 << 10;

/**
 * A client's connection whose requests reach the node as frames, from its first request to its close:
 *
 * ```
 * socket → Flow → read() → Intake → node → flush() → sendAnswers() → Flow → socket
 * ```
 *
 * A protocol is a subclass. It turns what its clients send into request frames for `intake.feed`, and response frames
 * into what they expect. Rights, limits, backpressure and the audit log are then the same for all protocols.
 *
 * No input can make an error escape from here: a client that breaks the rules is told why, and loses its connection.
 */
export abstract class Connection implements FlowConnection, IntakeConnection, ListedConnection {
  abstract readonly protocol: ListedConnection['protocol'];
  /** The memory that a large request needs for each of its bytes, apart from what the node itself limits. */
  abstract readonly memoryPerByte: number;
  /** Whether a large request may overdraw that memory instead of waiting for it. */
  abstract readonly uploadsSkipLine: boolean;
  /** Response frames, from the node and from the intake. */
  readonly out: ByteWriter = new ByteWriter(FIRST_OUT_BYTES, takeBuffer, releaseBuffer);
  awaitsFlush = false;
  recipient: Recipient | undefined = undefined;
  readonly socket: Socket;
  readonly address: string;
  readonly isEncrypted: boolean;
  /** The identity of the client; null if identities are neither checked nor recorded. */
  readonly auth: AuthContext | null;
  readonly flow: Flow;
  protected readonly intake: Intake;
  protected readonly server: ServerState;
  readonly #remote: string;
  /** Sent after the last answer. */
  #endReason: ErrorBody | undefined;
  #isClosed = false;
  /** Whether the caller is no longer accepted, and its last replies may have popped values. */
  #isDismissedWriter = false;
  /** Whether the connection began without any permission. */
  #beganWithoutRights = false;
  /** Ends the current wait: at first for a required login, at the end for the client's FIN. */
  #stopTimer: (() => void) | null = null;

  constructor(server: ServerState, socket: Socket) {
    this.server = server;
    this.socket = socket;
    this.auth = server.admit(socket);
    this.#remote = remoteText(socket);
    this.address = remoteOf(socket).address;
    this.isEncrypted = isEncrypted(socket);
    this.flow = new Flow(server, this);
    this.intake = new Intake(server, this);
    const leave = (): void => this.fail(new CordwoodError('BUSY', FULL));
    server.places.watch(socket, () => this.isBusy, leave);
    socket.on('close', () => this.#onClose());
  }

  /**
   * Takes the client's bytes, which are valid only during the call. It may stop after `maxMs`, and returns how many
   * bytes it has taken. An error that it throws ends the connection.
   */
  abstract read(chunk: Buffer, maxMs: number): number;

  /** Sends the answers for these response frames with `flow.send`, and leaves `frames` empty. */
  protected abstract sendAnswers(frames: ByteWriter): void;

  /** Tells the client why its connection ends. */
  protected abstract sendError(error: ErrorBody): void;

  /** Bytes that `read` has taken, and holds because it could not pass them on yet. */
  get pendingBytes(): number {
    return this.intake.pendingBytes;
  }

  /** The size that the request which is arriving can reach; 0 if there is none. */
  get expectedBytes(): number {
    return this.intake.expectedBytes;
  }

  /** Whether the client waits for answers. */
  protected get isBusy(): boolean {
    return this.flow.unanswered > 0;
  }

  /** Whether the connection's requests must not wait until other clients have read their answers. */
  protected abstract get mustProceed(): boolean;

  /** Whether the protocol holds its own requests back, for a rate and for unread answers. Otherwise the connection is not read. */
  get pacesItself(): boolean {
    return false;
  }

  /** Whether `chunk` begins a new write or query, which must wait if the client has used up its rate. */
  beginsRequestForData(_chunk: Buffer): boolean {
    return this.pendingBytes === 0;
  }

  /** Called when the leader or the levels in force have changed, for protocols that can tell their clients. */
  tellLeader(_leader: LeaderInfo | null): void {}

  onPermissionsChange(_hasShrunk: boolean): void {}

  /** Begins with the bytes that were read before the protocol was known. The socket is paused. */
  start(head: Buffer): void {
    const { auth } = this;
    if (auth?.needsLogin === true) {
      this.#beganWithoutRights = true;
      this.#stopTimer = inputDeadline(this.server.limits.handshakeTimeoutMs, () => {
        // A connection whose token has been revoked meanwhile keeps that reason.
        if (auth.needsLogin && this.#endReason === undefined)
          this.end({ ...NO_LOGIN, message: auth.caller.lockout ?? NO_LOGIN.message });
      });
    }
    this.flow.start(head);
  }

  /**
   * Ends a connection that holds a large incomplete request before its required login. The request cannot be
   * a login, so it would be refused once it was complete.
   */
  onInputHeld(): void {
    if (!this.#beganWithoutRights || this.pendingBytes <= MAX_BYTES_BEFORE_LOGIN) return;
    const { needsLogin, caller } = this.auth!;
    if (needsLogin && !this.isBusy && !this.flow.has(FlowHold.ending)) this.end(refusalOf(caller, 'write'));
  }

  get caller(): ListedCaller | null {
    return listedCaller(this.auth);
  }

  get requests(): number {
    return this.intake.dataRequests;
  }

  resetHeldBack(): boolean {
    return this.flow.resetHeldBack();
  }

  /** Whether answers are produced faster than the client reads them. */
  get full(): boolean {
    const { flow } = this;
    if (flow.has(FlowHold.output) || (flow.isBehind && !this.mustProceed)) return true;
    return this.out.position > FREE_BYTES && this.server.memory.isShort;
  }

  mayRead(frame: Uint8Array): boolean {
    return this.intake.allowsWaiting(frame);
  }

  countWaiting(more: number): void {
    this.intake.countWatches(more);
  }

  /** Hands the answers of this turn to the kernel in a single write, however many there are. */
  flush(): void {
    const { out } = this;
    if (out.position === 0) return;
    this.intake.countAnswers(out.buffer, out.position);
    this.sendAnswers(out);
    if (this.flow.has(FlowHold.ending)) this.#finishIfAnswered();
  }

  /**
   * Stops reading requests, sends the answers that are due and then `reason`, if there is one, and closes. So a client
   * that has finished sending still gets every answer, and one that waits for none is released at once.
   */
  end(reason?: ErrorBody): void {
    this.#endReason = reason ?? this.#endReason;
    this.flow.hold(FlowHold.ending);
    this.flow.meter.endAsk();
    this.#finishIfAnswered();
  }

  /**
   * Like `end`, for a caller that is no longer accepted. A query may wait up to a minute for a change, so no request gets more than
   * `LAST_ANSWERS_MS`. The replies to commands that have run are still sent, for as long as the client reads them.
   */
  dismiss(reason: ErrorBody): void {
    const hasWritten = (this.#isDismissedWriter = this.intake.hasWritten);
    this.end(reason);
    setTimeout(() => {
      if (!hasWritten) this.socket.destroy();
      else if (!this.#isClosed) this.endRequests(reason);
    }, LAST_ANSWERS_MS).unref();
  }

  /** Gives up the requests that have no reply yet, and closes after the others. */
  protected endRequests(_reason: ErrorBody): void {
    this.flush();
    this.intake.close();
    this.#finish(this.#endReason);
  }

  /** Sends the reason and closes. Requests submitted before may still be applied; their answers are dropped. */
  fail(error: unknown): void {
    if (this.#isClosed) return;
    const isKnown = CordwoodError.is(error);
    const { code, message } = isKnown
      ? error
      : { code: 'PROTOCOL_ERROR', message: 'this node could not process the request' };
    this.#abandon(code, !isKnown && error instanceof Error ? `${message}: ${error.message}` : message);
    this.#finish({ code, message });
  }

  /** Ends the connection at once because it holds more data than allowed. */
  cutOff(why: string): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#abandon('CONNECTION_LOST', why);
    this.socket.destroy();
  }

  #abandon(code: string, why: string): void {
    this.flow.hold(FlowHold.ending);
    this.intake.close();
    this.out.clear();
    this.server.log.warn('fault', { remote: this.#remote, code }, why);
  }

  #finishIfAnswered(): void {
    if (!this.isBusy) this.#finish(this.#endReason);
  }

  /** Sends what is queued and closes; a client that does not read it is cut off. */
  #finish(reason: ErrorBody | undefined): void {
    const { socket, server } = this;
    if (this.#isClosed || socket.writableEnded) return;
    if (reason !== undefined) this.sendError(reason);
    this.#stopTimer?.();
    socket.end();
    // Until the other side closes too, or has had time to.
    discardInput(socket, server.discarding);
    // A dismissed client may send until it reads the reason. A closed socket would answer with a reset, and drop the replies in its buffer.
    const { closeGraceMs, stallTimeoutMs } = server.limits;
    const graceMs = this.#isDismissedWriter ? stallTimeoutMs : closeGraceMs;
    const closeSoon = (): void => {
      this.#stopTimer = inputDeadline(graceMs, () => socket.destroy());
    };
    // The last answers may take long on a slow link. `OutputBudget` ends the connection if they stop moving.
    if (reason === undefined || reason.code === 'SHUTTING_DOWN' || this.#isDismissedWriter)
      socket.once('finish', closeSoon);
    else closeSoon();
  }

  #onClose(): void {
    this.#isClosed = true;
    this.#stopTimer?.();
    this.out.clear();
    this.intake.close();
    this.flow.close();
    this.auth?.close();
  }
}
