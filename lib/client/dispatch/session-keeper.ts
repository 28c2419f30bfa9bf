import { ByteWriter } from '../../../protocol/byte-writer.ts';
import {
  decodeOpenedSession,
  encodeCloseSession,
  type OpenedSession,
  setSession,
} from '../../../protocol/client/client-codec.ts';
import { Status, WRITE_HEADER_BYTES } from '../../../protocol/constants.ts';
import { CordwoodError, errorCodeOfStatus } from '../../../protocol/errors.ts';
import { writeValue } from '../../../protocol/msgpack/msgpack.ts';
import { ORDER_LEVEL } from '../../machine/engine-levels.ts';
import type { Runtime } from '../../util/runtime.ts';
import type { CallMaker } from '../calls/call-maker.ts';
import type { CallRegistry } from '../calls/call-registry.ts';
import type { Routes } from '../calls/routes.ts';
import { ClientSession } from '../calls/client-session.ts';
import type { ClusterLink } from '../link/cluster-link.ts';
import type { ClientSettings } from '../options.ts';
import { isRetryable } from '../retry.ts';

/** Long enough for a suspended laptop to come back; an idle client sends a keep-alive every third of it. */
const DEFAULT_TTL_MS = 600_000;
/**
 * The longest lifetime that the cluster accepts (PROTOCOL.md, 5). With a longer one, a keep-alive after a third of it
 * would come too late.
 */
export const MAX_TTL_MS = 604_800_000;
/**
 * Minimum timeout for opening a session. The commands that wait for it have their own timeouts, and the client's
 * default may be meant for reads. Where a commit takes longer than that default, every attempt would be given up before
 * its answer.
 */
const MIN_OPEN_MS = 5000;

/**
 * Whether another attempt to open a session may succeed, while commands wait for it. `DISK_FULL` is temporary, too, but
 * it also ends a command that has its session: the caller decides whether to wait for capacity.
 */
function mayOpenLater(error: CordwoodError): boolean {
  return isRetryable(error) && error.code !== 'DISK_FULL';
}

/** The queue of commands that wait for a session. */
export interface CommandQueue {
  readonly settings: ClientSettings;
  readonly runtime: Runtime;
  readonly calls: CallRegistry;
  readonly maker: CallMaker;
  readonly link: ClusterLink;
  readonly routes: Routes;
  /** See `ClientCore.serveUnrelatedCallers`. */
  readonly hasUnrelatedCallers: boolean;
  /** A session is open, or another attempt to open one is due: the sender checks the waiting commands again. */
  sessionReady(): void;
  /** No session can be opened: commands that wait for one fail. */
  sessionRefused(error: CordwoodError): void;
  /** The cluster has forgotten the session. */
  sessionEnded(session: ClientSession): void;
}

/** Opens the client's session when the first command needs it, keeps it while the client is idle, and ends it. */
export class SessionKeeper {
  readonly #queue: CommandQueue;
  readonly #ttlMs: number;
  #session: ClientSession | null = null;
  #opening = false;
  #isHurrying = false;
  /** The same in every attempt to open one session, so that the cluster opens only one. */
  #nonce = '';
  #lastUsedMs = 0;
  /** As the connected node has last reported it. */
  #engineLevel = 0;
  #cancelTimer: (() => void) | null = null;

  constructor(queue: CommandQueue) {
    this.#queue = queue;
    this.#ttlMs = Math.min(queue.settings.sessionTtlMs ?? DEFAULT_TTL_MS, MAX_TTL_MS);
  }

  /** Unlike `session`, this opens none. */
  get id(): number | undefined {
    return this.#session?.id;
  }

  /** The current session for commands; null while one is being opened. */
  session(): ClientSession | null {
    if (this.#session === null) this.#open();
    return this.#session;
  }

  /** A command of the session is being sent, which also keeps the session alive. */
  used(nowMs: number): void {
    this.#lastUsedMs = nowMs;
  }

  /** Makes the leader pass on the commands that it holds back for a transaction, as any keep-alive does. */
  hurry(): void {
    if (this.#isHurrying || this.#session === null) return;
    this.#isHurrying = true;
    void this.#keepAlive(this.#session, MIN_OPEN_MS).then(() => (this.#isHurrying = false));
  }

  /** An activation applies to the open session too. A node that lags may report a lower level, which changes nothing. */
  hearLevel(engineLevel: number): void {
    this.#engineLevel = engineLevel;
    if (this.#session === null || engineLevel < ORDER_LEVEL) return;
    if (this.#queue.hasUnrelatedCallers) this.#session.isIndependent = true;
    else this.#session.enforcesOrder = true;
  }

  ended(session: ClientSession): void {
    if (this.#session !== session) return;
    this.#session = null;
    this.#cancelTimer?.();
  }

  /** Closes the session in the cluster if that message can be sent without waiting. */
  close(): void {
    this.#cancelTimer?.();
    const { active } = this.#queue.link;
    if (this.#session === null || active === null || active.channel.bufferedBytes > 0) return;
    const out = new ByteWriter(WRITE_HEADER_BYTES);
    encodeCloseSession(out, 0, this.#session.id);
    active.writeNow(out.take());
    this.#session = null;
  }

  #open(): void {
    if (this.#opening) return;
    this.#opening = true;
    const queue = this.#queue;
    const { runtime, routes, calls, maker, settings } = queue;
    // The times are included for programs that seed or replace `Math.random`. Two clients with the same nonce would
    // share a session, and each would get answers to the other's commands.
    if (this.#nonce === '')
      this.#nonce = [runtime.random(), runtime.random(), runtime.wallNow(), runtime.now()].join(' ');
    const request = { ttlMs: this.#ttlMs, nonce: this.#nonce, withLevel: true };
    const writeBody = (out: ByteWriter): void => {
      writeValue(out, request);
    };
    const options = { timeoutMs: Math.max(settings.timeoutMs, MIN_OPEN_MS) };
    maker.make(routes.openSession, 64, writeBody, decodeSession, options).then(
      ({ id, engineLevel }) => {
        if (calls.closed) return;
        this.#opening = false;
        this.#nonce = '';
        this.#session = new ClientSession(id);
        this.hearLevel(Math.max(engineLevel, this.#engineLevel));
        this.#lastUsedMs = runtime.now();
        this.#keepAliveLater();
        queue.sessionReady();
      },
      (error: unknown) => {
        this.#opening = false;
        // The next flush tries to open a session again if commands still wait.
        if (mayOpenLater(error as CordwoodError)) queue.sessionReady();
        else queue.sessionRefused(error as CordwoodError);
      },
    );
  }

  #keepAliveLater(): void {
    const { runtime } = this.#queue;
    const idleMs = this.#ttlMs / 3;
    const dueMs = this.#lastUsedMs + idleMs - runtime.now();
    this.#cancelTimer = runtime.timer(Math.max(1, Math.ceil(dueMs)), () => {
      const session = this.#session;
      if (session === null) return;
      if (runtime.now() - this.#lastUsedMs >= idleMs) void this.#keepAlive(session, idleMs);
      this.#keepAliveLater();
    });
  }

  #keepAlive(session: ClientSession, timeoutMs: number): Promise<void> {
    const queue = this.#queue;
    this.#lastUsedMs = queue.runtime.now();
    const { maker, routes } = queue;
    const writeIds = (out: ByteWriter): void => {
      // The keep-alive also acknowledges the answers that have arrived. The last one may be large, and no command may
      // follow it.
      const { id, nextSeq, lowest } = session;
      setSession(out.view, out.position - WRITE_HEADER_BYTES, id, nextSeq, nextSeq - lowest);
    };
    const options = { timeoutMs: Math.ceil(timeoutMs) };
    return maker.make(routes.keepAlive, 0, writeIds, decodeNothing, options).then(
      () => {},
      (error: unknown) => {
        if ((error as CordwoodError).code === 'SESSION_EXPIRED') queue.sessionEnded(session);
      },
    );
  }
}

function decodeSession(status: number, bytes: Uint8Array, start: number, end: number): OpenedSession {
  if (status !== Status.ok) {
    throw new CordwoodError(
      errorCodeOfStatus(status) ?? 'PROTOCOL_ERROR',
      `the cluster refused to open a session (status ${status})`,
    );
  }
  return decodeOpenedSession(bytes, start, end);
}

function decodeNothing(): void {}
