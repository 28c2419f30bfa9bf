import { performance } from 'node:perf_hooks';

/** The finished replies of some pools, which their clients have yet to read. */
export class KeptMemory {
  bytes = 0;
  /** In the order in which they get memory that is given back. */
  readonly pools: MemoryPool[] = [];
}

/**
 * Hands out memory in the order of the requests. A holder first works with an estimate, and may then keep the bytes of its
 * result for as long as its client needs to read them. These two have separate limits, so that one slow client does not
 * delay a request that needs all the memory for work. A request that exceeds the limit works alone.
 *
 * A holder must not wait for more memory of the same pool, or two holders could wait for each other.
 */
export class MemoryPool {
  readonly #maxWorkBytes: number;
  readonly #maxKeptBytes: number;
  readonly #kept: KeptMemory;
  readonly #waiting = new Set<Reservation>();
  /** Those of `#waiting` that `hurry` was called for. */
  readonly #hurried = new Set<Reservation>();
  /** Those of `#hurried` that `skipLine` was called for. */
  readonly #urgent = new Set<Reservation>();
  /** Those that have skipped the line, until their work ends. */
  readonly #skipping = new Set<Reservation>();
  #skippingBytes = 0;
  #workBytes = 0;

  /** @param maxKeptBytes only hurried reservations are granted while `kept` is this large. Of pools that share it, a lower limit waits sooner. */
  constructor(maxWorkBytes: number, maxKeptBytes: number = Infinity, kept: KeptMemory = new KeptMemory()) {
    this.#maxWorkBytes = maxWorkBytes;
    this.#maxKeptBytes = maxKeptBytes;
    this.#kept = kept;
    kept.pools.push(this);
  }

  get workBytes(): number {
    return this.#workBytes;
  }

  get isEmpty(): boolean {
    return this.#workBytes + this.#kept.bytes + this.#waiting.size + this.#skipping.size === 0;
  }

  /** Whether requests wait until clients have read earlier replies. */
  get isFull(): boolean {
    return this.#kept.bytes >= this.#maxKeptBytes;
  }

  /** The reservations that have not been granted, oldest first. */
  get waiting(): ReadonlySet<Reservation> {
    return this.#waiting;
  }

  /** The reservation is granted at once if it fits. It must be released in either case. */
  reserve(bytes: number): Reservation {
    const reservation = new Reservation(this, bytes);
    this.#waiting.add(reservation);
    this.#grant();
    return reservation;
  }

  /** Counts bytes that exist already, whether or not they fit. */
  keep(bytes: number): Reservation {
    const reservation = new Reservation(this, 0);
    reservation.grant(0);
    reservation.keep(bytes);
    return reservation;
  }

  /**
   * Exempts a reservation from waiting for clients to read their replies. It still waits for the work of
   * other reservations, which ends without any client. Without that wait, many requests would start at once,
   * and the last pops would time out and lose their values.
   */
  hurry(reservation: Reservation): void {
    if (!this.#waiting.has(reservation)) return;
    this.#hurried.add(reservation);
    this.#grant();
  }

  /**
   * Hurries a reservation, and grants it as soon as the reservations that have skipped the line use less than
   * half of the limit. If any number could skip, their results would delay the conversions of all other
   * requests until those had timed out.
   */
  skipLine(reservation: Reservation): void {
    if (!this.#waiting.has(reservation)) return;
    this.#urgent.add(reservation);
    this.hurry(reservation);
  }

  /**
   * Ends the wait of a reservation, whether or not it fits. The caller must limit these. Their work is not counted, because a
   * steady stream of them would otherwise keep the pool full, and those in the line would never have their turn.
   */
  grantNow(reservation: Reservation): void {
    if (!this.#waiting.has(reservation)) return;
    reservation.grant(0);
    this.update(reservation, 0, 0);
  }

  /** Called by a reservation whose size changes, or that no longer waits. */
  update(reservation: Reservation, moreWorkBytes: number, moreKeptBytes: number): void {
    this.#endWait(reservation);
    if (this.#skipping.delete(reservation)) this.#skippingBytes -= reservation.wantedBytes;
    this.#workBytes += moreWorkBytes;
    this.#kept.bytes += moreKeptBytes;
    for (const pool of this.#kept.pools) pool.#grant();
  }

  #endWait(reservation: Reservation): void {
    this.#waiting.delete(reservation);
    this.#hurried.delete(reservation);
    this.#urgent.delete(reservation);
  }

  #grant(): void {
    for (const next of this.#urgent) {
      if (this.#skippingBytes >= this.#maxWorkBytes / 2) break;
      this.#endWait(next);
      this.#skipping.add(next);
      this.#skippingBytes += next.wantedBytes;
      next.grant(0);
    }
    for (const next of this.isFull ? this.#hurried : this.#waiting) {
      const fits = this.#workBytes === 0 || this.#workBytes + next.wantedBytes <= this.#maxWorkBytes;
      if (!fits) return;
      this.#endWait(next);
      this.#workBytes += next.wantedBytes;
      next.grant(next.wantedBytes);
    }
  }
}

/** The memory of one request, or its place in the line for that memory. */
export class Reservation {
  readonly wantedBytes: number;
  readonly sinceMs: number = performance.now();
  readonly pool: MemoryPool;
  #state: 'waiting' | 'granted' | 'released' = 'waiting';
  #workBytes = 0;
  #keptBytes = 0;
  #settled: Promise<void> | undefined;
  #settle: (() => void) | undefined;

  constructor(pool: MemoryPool, wantedBytes: number) {
    this.pool = pool;
    this.wantedBytes = wantedBytes;
  }

  get isWaiting(): boolean {
    return this.#state === 'waiting';
  }

  get isGranted(): boolean {
    return this.#state === 'granted';
  }

  /** Resolves when the reservation has been granted or released. */
  settled(): Promise<void> {
    if (!this.isWaiting) return Promise.resolve();
    return (this.#settled ??= new Promise((resolve) => (this.#settle = resolve)));
  }

  /** Called by the pool. */
  grant(workBytes: number): void {
    this.#state = 'granted';
    this.#workBytes = workBytes;
    this.#settle?.();
  }

  /** Ends the work, and keeps only so many bytes. */
  keep(bytes: number): void {
    if (this.isGranted) this.#resize(bytes);
  }

  /** Gives the memory or the place in the line back. Idempotent. */
  readonly release = (): void => {
    if (this.#state === 'released') return;
    this.#state = 'released';
    this.#resize(0);
    this.#settle?.();
  };

  #resize(keptBytes: number): void {
    const [workBytes, before] = [this.#workBytes, this.#keptBytes];
    this.#workBytes = 0;
    this.#keptBytes = keptBytes;
    this.pool.update(this, -workBytes, keptBytes - before);
  }
}
