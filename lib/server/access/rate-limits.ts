import { performance } from 'node:perf_hooks';
import { setTimeout } from 'node:timers';
import { networkOf } from '../../../protocol/address.ts';
import type { Access } from './access.ts';
import { ANONYMOUS, type Caller, type Rate } from './caller.ts';

/** Above this number, full buckets are deleted, because a new one would be the same. */
const KEPT_BUCKETS = 10_000;

/**
 * Limits how fast each client may send requests: by its name if it has one, otherwise by its address. Many users may
 * share an address behind a router, so a client with a name is never limited by what others at its address do.
 */
export class RateLimits {
  /** How often clients had to wait or were refused, by name. */
  readonly limited: Map<string, number> = new Map();
  readonly #access: Access | null;
  readonly #ofAddress: Rate | null;
  readonly #buckets = new Map<string, RateBucket>();
  /** The number of buckets at which full ones are deleted. */
  #forgetAt = KEPT_BUCKETS;

  /**
   * @param ofAddress the limit for clients without a name, unless the `--auth` file sets another one; null if there is
   * none
   */
  constructor(access: Access | null, ofAddress: Rate | null) {
    this.#access = access;
    this.#ofAddress = ofAddress;
  }

  /** Whether clients without a name have a limit even if there is no `--auth` file. */
  get limitsAddresses(): boolean {
    return this.#ofAddress !== null;
  }

  /** Returns the bucket that a client shares with others of its name or address; null if it is not limited. */
  bucketOf(caller: Caller | null, address: string): RateBucket | null {
    const isNamed = caller !== null && caller.via !== 'none';
    const rate = isNamed ? caller.rate : (caller?.rate ?? this.#ofAddress);
    if (rate === null) return null;
    if (!isNamed) return this.#bucket(ANONYMOUS, `address ${networkOf(address)}`, this.#ofAnonymous);
    const { name } = caller;
    // A name has the same entry in the file whether it was proved by a certificate or a token.
    return this.#bucket(
      name,
      `name ${name}`,
      () => this.#access!.identities.ofCertificate(name)?.rate ?? null,
    );
  }

  /** Counts a client that has to wait or is refused. */
  count(caller: Caller | null): void {
    const name = caller?.name ?? ANONYMOUS;
    this.limited.set(name, (this.limited.get(name) ?? 0) + 1);
  }

  readonly #ofAnonymous = (): Rate | null => this.#access?.identities.anonymous.rate ?? this.#ofAddress;

  #bucket(name: string, key: string, rateNow: () => Rate | null): RateBucket {
    let bucket = this.#buckets.get(key);
    if (bucket !== undefined) return bucket;
    if (this.#buckets.size >= this.#forgetAt) this.#forgetFull();
    bucket = new RateBucket(rateNow);
    this.#buckets.set(key, bucket);
    // Starts the metric at 0, because monitoring cannot compute a rate for a counter that first appears with
    // the value 1.
    if (!this.limited.has(name)) this.limited.set(name, 0);
    return bucket;
  }

  #forgetFull(): void {
    for (const [key, bucket] of this.#buckets) if (bucket.isFull) this.#buckets.delete(key);
    // If few buckets were full, do not check all of them again at the next new address.
    this.#forgetAt = Math.max(KEPT_BUCKETS, 2 * this.#buckets.size);
  }
}

export interface Amount {
  readonly requests: number;
  readonly bytes: number;
}

/** Renewals of leases have a rate of their own, which is at least this. It is there only to stop a flood. */
const MIN_RENEWALS: Rate = { requestsPerSecond: 2_000, bytesPerSecond: 1 << 20 };

/** A small request has about this many bytes. */
const REQUEST_BYTES = 30;
const MIN_PART_BYTES = 64;
/** A bucket checks at least this often whether its rate has changed. */
const MAX_SLEEP_MS = 1_000;

/**
 * A token bucket for the clients with one name, or from one address. It fills at the given rate, up to the amount of
 * one second. Clients may take more than it contains, and then wait until it has filled up again.
 *
 * Binary connections wait in a queue, so that each gets its share. HTTP requests cannot wait, so they may take a little
 * more while connections wait; otherwise the connections would get everything.
 */
export class RateBucket {
  readonly #rateNow: () => Rate | null;
  readonly #waiting = new Set<() => void>();
  #rate: Rate = UNLIMITED;
  #requests = Infinity;
  #bytes = Infinity;
  #atMs = 0;
  #timer: NodeJS.Timeout | null = null;
  #ofRenewals: RateBucket | null = null;

  /** @param rateNow returns the current rate; null if there is none any more */
  constructor(rateNow: () => Rate | null) {
    this.#rateNow = rateNow;
    this.#fill();
  }

  /** Whether this bucket is in the same state as a new one. */
  get isFull(): boolean {
    this.#fill();
    const { requestsPerSecond, bytesPerSecond } = this.#rate;
    const isFull = this.#requests >= requestsPerSecond && this.#bytes >= bytesPerSecond;
    return isFull && this.#waiting.size === 0;
  }

  /** How much of a connection's input should be served at once: about the amount of a tenth of a second. */
  get partBytes(): number {
    const { requestsPerSecond, bytesPerSecond } = this.#rate;
    const bytes = Math.min(requestsPerSecond * REQUEST_BYTES, bytesPerSecond) / 10;
    return Math.max(MIN_PART_BYTES, Math.floor(bytes));
  }

  /** The most that one request for an allowance gets: the amount of a tenth of a second. */
  get portion(): Amount {
    const { requestsPerSecond, bytesPerSecond } = this.#rate;
    return { requests: Math.ceil(requestsPerSecond / 10), bytes: Math.ceil(bytesPerSecond / 10) };
  }

  /** Whether a client may take from it now without overtaking others. */
  get isFree(): boolean {
    return this.#waiting.size === 0 && this.emptyMs === 0;
  }

  /** The bucket for the renewals of the same clients. */
  get ofRenewals(): RateBucket {
    return (this.#ofRenewals ??= new RateBucket(() => {
      const { requestsPerSecond, bytesPerSecond } = this.#rateNow() ?? UNLIMITED;
      return {
        requestsPerSecond: Math.max(requestsPerSecond, MIN_RENEWALS.requestsPerSecond),
        bytesPerSecond: Math.max(bytesPerSecond, MIN_RENEWALS.bytesPerSecond),
      };
    }));
  }

  /** Charges the bucket with a client's input. Negative amounts are given back. */
  pay(requests: number, bytes: number): void {
    this.#fill();
    this.#requests -= requests;
    this.#bytes -= bytes;
  }

  /** How long it takes until the bucket is no longer empty; 0 if it is not empty. */
  get emptyMs(): number {
    return this.#emptyMs(0);
  }

  /** Like `emptyMs`, for an HTTP request. */
  get refusalMs(): number {
    return this.#emptyMs(this.#waiting.size > 0 ? 0.25 : 0);
  }

  /** Calls `resume` when the bucket has something for this connection. Returns a function that ends the wait. */
  wait(resume: () => void): () => void {
    this.#waiting.add(resume);
    this.#plan();
    return () => this.#waiting.delete(resume);
  }

  #emptyMs(debtSeconds: number): number {
    this.#fill();
    const { requestsPerSecond, bytesPerSecond } = this.#rate;
    return Math.max(
      0,
      missingMs(this.#requests, requestsPerSecond, debtSeconds),
      missingMs(this.#bytes, bytesPerSecond, debtSeconds),
    );
  }

  #fill(): void {
    const rate = this.#rateNow() ?? UNLIMITED;
    const now = performance.now();
    const seconds = (now - this.#atMs) / 1_000;
    this.#atMs = now;
    this.#requests = filled(this.#requests, rate.requestsPerSecond, seconds);
    this.#bytes = filled(this.#bytes, rate.bytesPerSecond, seconds);
    this.#rate = rate;
  }

  #plan(): void {
    if (this.#timer !== null || this.#waiting.size === 0) return;
    const sleepMs = Math.min(MAX_SLEEP_MS, Math.max(1, Math.ceil(this.emptyMs)));
    this.#timer = setTimeout(() => {
      this.#timer = null;
      this.#resumeOne();
      this.#plan();
    }, sleepMs).unref();
  }

  /** Only one connection continues, because the size of its input is not known before it has been read. */
  #resumeOne(): void {
    if (this.emptyMs > 0) return;
    const [resume] = this.#waiting;
    if (resume === undefined) return;
    this.#waiting.delete(resume);
    resume();
  }
}

const UNLIMITED: Rate = { requestsPerSecond: Infinity, bytesPerSecond: Infinity };

/** Without a limit the level is infinite, so a new limit starts with a full bucket. */
function filled(level: number, rate: number, seconds: number): number {
  return rate === Infinity ? Infinity : Math.min(rate, level + seconds * rate);
}

function missingMs(level: number, rate: number, debtSeconds: number): number {
  return rate === Infinity ? 0 : ((1 - level) / rate - debtSeconds) * 1_000;
}
