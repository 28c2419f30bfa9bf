import { arrayLength, headerBytes, msgpackEnd, strLength } from '../bytes/msgpack-in-place.ts';

/** Keys of one part, from the first to the last, as Latin-1 text of their bytes. */
export interface KeySpan {
  readonly part: object;
  readonly from: string;
  readonly to: string;
}

/** What a command may change, or what a condition depends on. */
export interface Footprint {
  readonly spans: readonly KeySpan[];
  /** Of a transaction that has one. */
  readonly ticket?: number;
  /** Whether it has conditions. Its client may then have to send it anew, so later writes cannot count on coming after it. */
  readonly isConditional?: boolean;
  /** Whether it only renews a lease, and so may overtake the writes of its client. Behind them, a short lease would end. */
  readonly isRenewal?: boolean;
}

export const NO_FOOTPRINT: Footprint = { spans: [] };
export const RENEWAL_FOOTPRINT: Footprint = { spans: [], isRenewal: true };

/** Returns the footprint of a request `[op, name, …]` that concerns all that has this name. */
export function footprintOfName(part: object, bytes: Uint8Array, start: number, end: number): Footprint {
  const at =
    arrayLength(bytes, start, end) < 2 ? -1 : msgpackEnd(bytes, start + headerBytes(bytes[start]!), end, 0);
  const length = at < 0 ? -1 : strLength(bytes, at, end);
  if (length < 0) return { spans: [] };
  const from = at + headerBytes(bytes[at]!);
  const name = Buffer.from(bytes.subarray(from, Math.min(from + length, end))).toString('latin1');
  return { spans: [{ part, from: name, to: name }] };
}

const MAX_HOLDS = 1024;
const MAX_SPANS = 50_000;

interface Hold {
  /** Its place in the line. */
  readonly number: number;
  readonly untilMs: number;
  readonly size: number;
  /** Sorted, and without overlaps. */
  readonly byPart: ReadonlyMap<object, readonly KeySpan[]>;
}

/**
 * What the transactions that keep losing have read. The leader holds back other writes to it (`HeldRivals`), so that the
 * next attempt succeeds. Every node learns the holds from the log, but they are no part of the state: they decide when a
 * command enters the log, and never what it does.
 */
export class WriteHolds {
  /** The place of the newest hold. */
  newest = 0;
  /** Changes whenever a held write may have become free. */
  version = 0;
  /** By ticket, the oldest first. */
  readonly #holds = new Map<number, Hold>();
  #spans = 0;

  get isEmpty(): boolean {
    return this.#holds.size === 0;
  }

  /** When the next hold ends, on the cluster's clock. */
  get nextEndMs(): number {
    let endMs = Infinity;
    for (const { untilMs } of this.#holds.values()) endMs = Math.min(endMs, untilMs);
    return endMs;
  }

  has(ticket: number): boolean {
    return this.#holds.has(ticket);
  }

  /** A ticket that has a hold keeps its place. */
  claim(ticket: number, spans: readonly KeySpan[], untilMs: number): void {
    const old = this.#holds.get(ticket);
    const growth = spans.length - (old?.size ?? 0);
    if (this.#spans + growth > MAX_SPANS || (old === undefined && this.#holds.size === MAX_HOLDS)) return;
    const byPart = new Map<object, KeySpan[]>();
    for (const span of spans) {
      let ofPart = byPart.get(span.part);
      if (ofPart === undefined) byPart.set(span.part, (ofPart = []));
      if (span.from <= span.to) ofPart.push(span);
    }
    for (const [part, ofPart] of byPart) byPart.set(part, merged(ofPart));
    this.#holds.set(ticket, { number: old?.number ?? ++this.newest, untilMs, size: spans.length, byPart });
    this.#spans += growth;
    this.version++;
  }

  release(ticket: number): void {
    const hold = this.#holds.get(ticket);
    if (hold === undefined) return;
    this.#holds.delete(ticket);
    this.#spans -= hold.size;
    this.version++;
  }

  expire(timeMs: number): void {
    if (this.isEmpty) return;
    for (const [ticket, { untilMs }] of this.#holds) if (untilMs <= timeMs) this.release(ticket);
  }

  /**
   * Returns until when a write must wait for the holds up to `newest`; 0 if it need not. A transaction waits only for those
   * before its own, so no two wait for each other.
   */
  blockedUntilMs({ spans, ticket }: Footprint, newest: number): number {
    let untilMs = 0;
    for (const [holder, hold] of this.#holds) {
      if (holder === ticket || hold.number > newest) break;
      if (hold.untilMs > untilMs && spans.some((span) => overlaps(hold, span))) untilMs = hold.untilMs;
    }
    return untilMs;
  }
}

/** Returns spans with the same keys, sorted and without overlaps. */
function merged(spans: KeySpan[]): KeySpan[] {
  const result: KeySpan[] = [];
  for (const span of spans.sort((a, b) => (a.from < b.from ? -1 : a.from > b.from ? 1 : 0))) {
    const last = result.at(-1);
    if (last === undefined || last.to < span.from) result.push(span);
    else if (last.to < span.to) result[result.length - 1] = { ...last, to: span.to };
  }
  return result;
}

/** A binary search: comparing 10,000 changes with each of 10,000 ranges would keep the leader from its heartbeats. */
function overlaps({ byPart }: Hold, { part, from, to }: KeySpan): boolean {
  const held = byPart.get(part);
  if (held === undefined) return false;
  let low = 0;
  for (let high = held.length; low < high;) {
    const middle = (low + high) >>> 1;
    if (held[middle]!.to < from) low = middle + 1;
    else high = middle;
  }
  return low < held.length && held[low]!.from <= to;
}
