import { frameEnd } from '../../../protocol/client/write-frame.ts';
import { FRAME_HEADER_BYTES, Limits } from '../../../protocol/constants.ts';
import { decodeFields } from '../../../protocol/msgpack/msgpack.ts';
import type { AuthContext } from '../access/auth-context.ts';
import type { Amount, RateBucket } from '../access/rate-limits.ts';
import type { ServerState } from './server-state.ts';

/** A partial request of this size is a write, and its bytes count for the rate before the rest has arrived. */
const LARGE_BYTES = 4 << 10;
/** The largest unused allowance of a connection. It exceeds the largest burst of the client library. */
const MAX_SAVED: Amount = { requests: 2 * Limits.maxSessionWindow, bytes: 256 << 20 };

/** What a meter reads of its connection: `requests` counts reads and writes, and `pendingBytes` an incomplete frame. */
export interface MeteredConnection {
  readonly address: string;
  readonly auth: AuthContext | null;
  readonly requests: number;
  readonly pendingBytes: number;
}

/**
 * Charges the input of one connection to its caller's rate. A client may pay in advance, by asking for an `allowance`, and
 * is read at once as long as it stays within that (PROTOCOL.md, 2). Other input is charged when it has been served, and
 * the connection then waits until the bucket has filled up again.
 */
export class RateMeter {
  readonly #server: Pick<ServerState, 'rates' | 'renewals'>;
  readonly #connection: MeteredConnection;
  /** False if no rate can ever apply, because identities are not checked and addresses have no limit. */
  readonly mayHaveRate: boolean;
  /** The bucket of the input that is being served; null if there is no limit. */
  #bucket: RateBucket | null = null;
  /** Whether the client has been told that a rate limit applies. */
  #isAnnounced = false;
  #paidRequests = 0;
  #unpaidBytes = 0;
  /** Input since the last `pay`: renewals of leases and sessions, and the bytes of all other complete reads and writes. */
  readonly #renewals = { requests: 0, bytes: 0 };
  #frameBytes = 0;
  /** The unused allowance, and the bucket that was charged for it; null if the client has not requested one. */
  #saved: { requests: number; bytes: number; readonly from: RateBucket } | null = null;
  /** Answers the pending request for an allowance with a grant of zero. */
  #endAsk: (() => void) | null = null;

  constructor(server: Pick<ServerState, 'rates' | 'renewals'>, connection: MeteredConnection) {
    this.#server = server;
    this.#connection = connection;
    this.mayHaveRate = connection.auth !== null || server.rates.limitsAddresses;
  }

  /** The bucket of the connection's caller; null if it has no rate. */
  get bucket(): RateBucket | null {
    const { auth, address } = this.#connection;
    return this.mayHaveRate ? this.#server.rates.bucketOf(auth?.caller ?? null, address) : null;
  }

  /** Returns the field `limited` of a welcome or a login response, and records that the client has been told. */
  announce(): true | undefined {
    this.#isAnnounced = this.bucket !== null;
    return this.#isAnnounced || undefined;
  }

  /** Returns whether there is a rate that the client must be told of. */
  hasBecomeLimited(): boolean {
    return !this.#isAnnounced && this.announce() === true;
  }

  /** Called before input is served. Returns the bucket that will be charged for it. */
  begin(): RateBucket | null {
    const { bucket } = this;
    // What was sent before there was a rate is not charged to it.
    if (bucket !== null && this.#bucket === null) this.#paidRequests = this.#connection.requests;
    return (this.#bucket = bucket);
  }

  /** Whether the request at the start of `chunk` may be served although the bucket is empty. */
  isCovered(chunk: Uint8Array): boolean {
    return (this.#saved?.requests ?? 0) >= 1 || this.#server.renewals.has(chunk, 0, chunk.length);
  }

  /** Notes the complete frames in `bytes[start, end)`, which are requests for data. */
  note(bytes: Uint8Array, start: number, end: number): void {
    if (this.#bucket === null) return;
    for (let at = start, next: number; at < end; at = next) {
      next = frameEnd(bytes, at);
      if (this.#server.renewals.has(bytes, at, next)) {
        this.#renewals.requests++;
        this.#renewals.bytes += next - at;
      } else this.#frameBytes += next - at;
    }
  }

  /** Charges the `bytes` of input that were just served. Returns the bucket that the connection must wait for, if any. */
  pay(bytes: number): RateBucket | null {
    const bucket = this.#bucket!;
    const { requests: total, pendingBytes } = this.#connection;
    const renewals = this.#renewals;
    const saved = this.#saved;
    let requests = total - this.#paidRequests - renewals.requests;
    this.#paidRequests = total;
    this.#unpaidBytes += bytes - renewals.bytes;
    let owedBytes = 0;
    if (saved !== null) {
      // Count only complete reads and writes, as the client does. Otherwise it would be throttled within its allowance.
      const covered = {
        requests: Math.min(requests, saved.requests),
        bytes: Math.min(this.#frameBytes, saved.bytes),
      };
      saved.requests -= covered.requests;
      saved.bytes -= covered.bytes;
      requests -= covered.requests;
      owedBytes = this.#frameBytes - covered.bytes;
    } else if (requests > 0 || pendingBytes >= LARGE_BYTES) owedBytes = Math.max(0, this.#unpaidBytes);
    // Status, ping and admin requests are free.
    if (saved !== null || owedBytes > 0 || pendingBytes === 0) this.#unpaidBytes = 0;
    this.#frameBytes = 0;
    const isOwing = requests > 0 || owedBytes > 0;
    if (isOwing) bucket.pay(requests, owedBytes);
    const hasRenewed = renewals.requests > 0;
    if (hasRenewed) bucket.ofRenewals.pay(renewals.requests, renewals.bytes);
    renewals.requests = renewals.bytes = 0;
    if (isOwing && bucket.emptyMs > 0) return bucket;
    return hasRenewed && bucket.ofRenewals.emptyMs > 0 ? bucket.ofRenewals : null;
  }

  /**
   * Handles the admin frame `allowance`. `answer` is called when it is the connection's turn, with what is granted, or with
   * an empty object if no rate applies.
   *
   * @throws CordwoodError `PROTOCOL_ERROR`
   */
  ask(frame: Uint8Array, answer: (granted: Partial<Amount>) => void): void {
    const fields = decodeFields(frame, FRAME_HEADER_BYTES, frame.length, 'allowance');
    const wanted = { requests: fields.integer('requests'), bytes: fields.integer('bytes') };
    this.endAsk();
    const grant = (): void => {
      this.#endAsk = null;
      const from = this.bucket;
      this.#isAnnounced = from !== null;
      answer(from === null ? {} : this.#grant(from, wanted));
    };
    const { bucket } = this;
    if (bucket === null || bucket.isFree) {
      grant();
      return;
    }
    this.#server.rates.count(this.#connection.auth?.caller ?? null);
    const stopWaiting = bucket.wait(grant);
    this.#endAsk = () => {
      this.#endAsk = null;
      stopWaiting();
      answer({ requests: 0, bytes: 0 });
    };
  }

  /** Whether a request for an allowance is pending. */
  get isAsking(): boolean {
    return this.#endAsk !== null;
  }

  /** Answers the pending request for an allowance, so that it does not keep a connection from ending. */
  endAsk(): void {
    this.#endAsk?.();
  }

  /** Refunds the unused allowance. Otherwise each short-lived client would use up far more of the rate than it sent. */
  close(): void {
    this.endAsk();
    this.#saved?.from.pay(-this.#saved.requests, -this.#saved.bytes);
    this.#saved = null;
  }

  #grant(from: RateBucket, wanted: Amount): Amount {
    if (this.#saved?.from !== from) this.#saved = { requests: 0, bytes: 0, from };
    const saved = this.#saved;
    const { portion } = from;
    const requests = Math.min(wanted.requests, portion.requests, MAX_SAVED.requests - saved.requests);
    const bytes = Math.min(wanted.bytes, portion.bytes, MAX_SAVED.bytes - saved.bytes);
    from.pay(requests, bytes);
    saved.requests += requests;
    saved.bytes += bytes;
    return { requests, bytes };
  }
}
