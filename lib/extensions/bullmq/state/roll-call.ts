import { encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import type { Calendar, Stock } from '../../../machine/state-machine.ts';
import { BULL_OP, Listing } from './calls.ts';
import { Lease, type Tables } from './store.ts';

/** A client is removed after a whole round of silence, so within two rounds. */
const ROUND_MS = Listing.briefMs / 2;

/**
 * Takes workers and readers of events that have died off the lists of their queues, so that those that live need not write.
 * They report to the leader, which removes those that it has not heard for a round. This is no replicated state. One that
 * was removed by mistake learns of it with its next report, and lists itself again.
 */
export class RollCall implements Calendar {
  nextMs = 0;
  readonly #read: <T>(look: (tables: Tables) => T) => T;
  /** The keys of the leases that were there when this round began, and whose clients have not reported since. */
  #silent = new Set<string>();
  /** Undefined if the state has changed. */
  #isEmpty: boolean | undefined;

  constructor(read: <T>(look: (tables: Tables) => T) => T) {
    this.#read = read;
  }

  get isEmpty(): boolean {
    return (this.#isEmpty ??= this.#read(({ leases }) => leases.size === 0));
  }

  /** Call it when a client may have been listed. */
  wake(): void {
    this.#isEmpty = undefined;
  }

  /** Notes a report. Something is `ready` if the client has to list itself. */
  hear(queue: string, id: string): Stock {
    const key = `${Lease.client}${queue}\0${id}`;
    this.#silent.delete(key);
    return { ready: Number(this.#read(({ leases }) => leases.get(key) === undefined)), taken: 0 };
  }

  commandsAt(wallMs: number, clusterMs: number = wallMs): Uint8Array[] {
    const lateMs = wallMs - this.nextMs;
    if (lateMs < 0 && lateMs >= -ROUND_MS) return [];
    // The round does not count if this node has not led all the while, or if the clock was set.
    if (lateMs < 0 || lateMs > Listing.reportMs) this.#silent.clear();
    const listed = this.#read(({ leases }) => [...leases.entries({ prefix: Lease.client })])
      // A client with a brief lease renews it instead of reporting.
      .filter(([, [, endMs]]) => endMs > clusterMs + 2 * Listing.briefMs)
      .map(([key]) => key);
    const dead = listed.filter((key) => this.#silent.has(key));
    this.#silent = new Set(listed);
    this.#isEmpty = listed.length === 0;
    this.nextMs = wallMs + ROUND_MS;
    return dead.map((key) => encodeValue([BULL_OP, 'announce', [...key.slice(1).split('\0'), '', 0]]));
  }
}
