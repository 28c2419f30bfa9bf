import { isMergedKind } from '../../../protocol/client/client-frame.ts';
import { Kind } from '../../../protocol/constants.ts';
import { writeValue } from '../../../protocol/msgpack/msgpack.ts';
import { decodeAnswerValue } from '../../machine/shared/answer-value.ts';
import { MAX_TIMER_MS } from '../../util/check-options.ts';
import type { CallMaker } from '../calls/call-maker.ts';
import type { CallRegistry } from '../calls/call-registry.ts';
import type { Call } from '../calls/call.ts';
import type { Routes } from '../calls/routes.ts';
import type { NodeConnection } from '../link/node-connection.ts';

/**
 * The allowance to request beyond what the waiting calls need, so that a program with one call at a time
 * seldom has to ask.
 */
const SPARE_REQUESTS = 32;
const SPARE_BYTES = 8 << 10;

/** The answer to `allowance`. It is empty if no rate applies any more. */
interface Granted {
  readonly requests?: number;
  readonly bytes?: number;
}

export interface PaceDeps {
  readonly maker: CallMaker;
  readonly calls: CallRegistry;
  readonly routes: Routes;
  /** The allowance has grown, or must be asked for again. */
  onAllowance(): void;
}

/**
 * Keeps a client within the rate of its token: it sends only what the node has allowed in advance (PROTOCOL.md, 2).
 * Otherwise the node would read the connection slowly. Calls would then time out in the socket and still run later, and the
 * renewal of a lease would wait behind them.
 */
export class Pace {
  /** Whether a rate applies. Without a connection: whether it did on the last one. */
  isLimited = false;
  /** Whether a call had to stay behind in the last flush. */
  holdsCalls = false;
  readonly #deps: PaceDeps;
  /** The connection that the allowance is for. */
  #connection: NodeConnection | null = null;
  #requests = 0;
  #bytes = 0;
  #isAsking = false;

  constructor(deps: PaceDeps) {
    this.#deps = deps;
  }

  /** A flush begins. */
  begin(connection: NodeConnection): void {
    this.isLimited = connection.isLimited;
    this.holdsCalls = false;
    if (connection === this.#connection) return;
    this.#connection = connection;
    this.#requests = this.#bytes = 0;
    this.#isAsking = false;
  }

  /** Whether a call may leave. After one that may not, none may: small calls would use up what a large one waits for. */
  allows(call: Call): boolean {
    if (!this.#isCharged(call)) return true;
    this.holdsCalls ||= call.count > this.#requests || call.bytes > this.#bytes;
    return !this.holdsCalls;
  }

  /** A call leaves. */
  spend(call: Call): void {
    if (!this.#isCharged(call)) return;
    this.#requests -= call.count;
    this.#bytes -= call.bytes;
  }

  #isCharged({ kind, queue }: Call): boolean {
    return isAboutData(kind) && queue !== this.#deps.routes.renewals;
  }

  /** Queues a request for more if calls are held back. Returns whether it did. */
  askForMore(): boolean {
    if (!this.holdsCalls || this.#isAsking) return false;
    const { maker, calls, routes } = this.#deps;
    const connection = this.#connection!;
    const request = {
      op: 'allowance',
      requests: Math.max(0, calls.outstanding + SPARE_REQUESTS - this.#requests),
      bytes: Math.max(0, calls.queuedBytes + SPARE_BYTES - this.#bytes),
    };
    this.#isAsking = true;
    maker
      .make(routes.allowance, 64, (out) => writeValue(out, request), decodeAnswerValue, {
        timeoutMs: MAX_TIMER_MS,
      })
      .then(
        (granted) => this.#add(connection, granted as Granted),
        // The connection is gone. If it is not, the node will slow it down.
        () => this.#add(connection, {}),
      );
    return true;
  }

  #add(connection: NodeConnection, { requests, bytes }: Granted): void {
    if (requests === undefined && bytes === undefined) connection.isLimited = false;
    if (connection !== this.#connection) return;
    this.#isAsking = false;
    this.#requests += requests ?? 0;
    this.#bytes += bytes ?? 0;
    this.#deps.onAllowance();
  }
}

/** Whether a request counts for the rate. Queries about the cluster do not. */
function isAboutData(kind: Kind): boolean {
  return (
    kind === Kind.command ||
    kind === Kind.query ||
    kind === Kind.keyedCommand ||
    kind === Kind.openSession ||
    kind === Kind.publish ||
    isMergedKind(kind)
  );
}
