import { warnProcess } from '../../util/warn-once.ts';
import type { AddressBook } from './address-book.ts';

type Rejection = 'otherCluster' | 'refused';

/** How long each kind of rejection may last before it is reported, and what ends it. */
const REJECTIONS = {
  // One address may have passed to another cluster while the other nodes restart.
  otherCluster: {
    graceMs: 5_000,
    advice:
      'A client never switches clusters, because its retries could then run twice. If the cluster was restored or replaced, ' +
      'restart this program, or create a new client',
  },
  // Nodes and clients reload rotated tokens and certificates within this time.
  refused: {
    graceMs: 20_000,
    advice: "Check the client's token, certificate and version against those of the nodes",
  },
} as const;

/** Warns, once per outage, of a client that retrying cannot reconnect. A waiting worker makes no call that could fail to say so. */
export class LockoutWatch {
  readonly #book: Pick<AddressBook, 'describe'>;
  /** True from a successful connection until the warning. A client that has never connected fails in `connect` instead. */
  #isArmed = false;
  /** The time of the first rejection since the last successful connection. */
  #sinceMs = Infinity;

  constructor(book: Pick<AddressBook, 'describe'>) {
    this.#book = book;
  }

  connected(): void {
    this.#isArmed = true;
    this.#sinceMs = Infinity;
  }

  /** Called only while the client has no connection. */
  rejected(kind: Rejection, nowMs: number): void {
    const { graceMs, advice } = REJECTIONS[kind];
    this.#sinceMs = Math.min(this.#sinceMs, nowMs);
    if (!this.#isArmed || nowMs - this.#sinceMs < graceMs) return;
    this.#isArmed = false;
    warnProcess(
      'CORDWOOD_CANNOT_RECONNECT',
      `this client cannot reconnect to its cluster, so its calls fail and its workers get no jobs: ${this.#book.describe()}. ${advice}`,
    );
  }
}
