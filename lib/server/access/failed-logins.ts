import { performance } from 'node:perf_hooks';
import { networkOf } from '../../../protocol/address.ts';
import { setNewest } from '../../util/recently-used.ts';

/** This many failures are answered at once; after that, one each second. */
const FREE = 5;
const EVERY_MS = 1_000;
/** The longest wait for an answer. Further clients are told to come back later. */
const MAX_WAIT_MS = 30_000;
/** Number of addresses that are remembered. */
const MAX_ADDRESSES = 10_000;

/**
 * Slows down clients that fail to log in, by address. Only the answers to failures are delayed: valid tokens are
 * accepted at once, even from an address that many clients share. No identity is ever locked, because then anybody
 * could lock it.
 */
export class FailedLogins {
  /** Called with the address of each failure. */
  onFailure: (address: string) => void = () => undefined;
  /** When the next failure of each address would be answered if no failures were free; the oldest first. */
  readonly #dueMs = new Map<string, number>();
  readonly #now: () => number;

  constructor(now: () => number = () => performance.now()) {
    this.#now = now;
  }

  /** Counts a failure. Returns how long its answer must wait; null if too many wait already. */
  delayMs(address: string): number | null {
    this.onFailure(address);
    const now = this.#now();
    const key = networkOf(address);
    const due = Math.max(this.#dueMs.get(key) ?? 0, now);
    const waitMs = Math.max(0, due - now - (FREE - 1) * EVERY_MS);
    if (waitMs > MAX_WAIT_MS) return null;
    setNewest(this.#dueMs, key, due + EVERY_MS, MAX_ADDRESSES);
    return waitMs;
  }
}
