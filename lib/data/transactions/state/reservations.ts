import { headerBytes, msgpackEnd, strLength } from '../../../bytes/msgpack-in-place.ts';

/**
 * Long enough for a function to run again, and short enough for the rivals to wait out if its process has
 * died.
 */
export const RESERVED_MS = 500;
const MAX_RESERVATIONS = 256;

type Reservation = readonly [ticket: number, untilMs: number];
export type SavedReservation = readonly [subject: string, Reservation];

/**
 * Keys on which a transaction that keeps losing has the next turn. Without them, the callers in the leader's process
 * win a contended key every time: the next of their commits is in the log before a follower has heard of the last.
 *
 * They decide only who must try again, never whether a commit is correct.
 */
export class Reservations {
  #bySubject = new Map<string, Reservation>();

  /** Whether there is any at this time. */
  hasAny(timeMs: number): boolean {
    // They are in the order of their ends.
    for (const [subject, [, untilMs]] of this.#bySubject) {
      if (untilMs > timeMs) return true;
      this.#bySubject.delete(subject);
    }
    return false;
  }

  /** Whether another transaction than `ticket` has reserved what this condition is about. */
  blocks(bytes: Uint8Array, start: number, end: number, ticket: number): boolean {
    const [holder = ticket] = this.#bySubject.get(subjectOf(bytes, start, end)) ?? [];
    return holder !== ticket;
  }

  reserve(bytes: Uint8Array, start: number, end: number, ticket: number, timeMs: number): void {
    const subject = subjectOf(bytes, start, end);
    this.#bySubject.delete(subject);
    if (this.#bySubject.size < MAX_RESERVATIONS) this.#bySubject.set(subject, [ticket, timeMs + RESERVED_MS]);
  }

  release(ticket: number): void {
    for (const [subject, [holder]] of this.#bySubject) if (holder === ticket) this.#bySubject.delete(subject);
  }

  get all(): SavedReservation[] {
    return [...this.#bySubject];
  }

  load(saved: readonly SavedReservation[]): void {
    this.#bySubject = new Map(saved);
  }
}

/** What a condition is about, as opposed to what it expects: its op and the texts that follow, such as a map and a key. */
function subjectOf(bytes: Uint8Array, start: number, end: number): string {
  const from = start + headerBytes(bytes[start]!);
  let to = from;
  do to = msgpackEnd(bytes, to, end, 1);
  while (to > from && to < end && strLength(bytes, to, end) >= 0);
  return Buffer.from(bytes.subarray(from, Math.max(from, to))).toString('base64');
}
