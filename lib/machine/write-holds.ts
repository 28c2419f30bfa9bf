import { arrayLength, headerBytes, msgpackEnd, strLength } from '../bytes/msgpack-in-place.ts';

/** Keys of one part, from the first to the last, as Latin-1 text of their bytes. Those of a map begin with its name and a zero. */
export interface KeySpan {
  readonly part: object;
  readonly from: string;
  readonly to: string;
}

/** What a command may change, or what a condition depends on. */
export interface Footprint {
  readonly spans: readonly KeySpan[];
  /** The ticket, if this is a transaction that has one. */
  readonly ticket?: number;
  /**
   * Whether the command has conditions. Its client may then have to send it again, so later writes cannot
   * rely on being applied after it.
   */
  readonly isConditional?: boolean;
  /**
   * Whether the command only renews a lease, and so may overtake its client's writes. A short lease would
   * expire while it waited behind them.
   */
  readonly isRenewal?: boolean;
  /** The shortest TTL that it sets. It may be meant to keep an entry from expiring. */
  readonly ttlMs?: number;
}

export const NO_FOOTPRINT: Footprint = { spans: [] };
export const RENEWAL_FOOTPRINT: Footprint = { spans: [], isRenewal: true };

/** Returns the footprint of a request `[op, name, …]` that concerns all that has this name, or one of its first `names`. */
export function footprintOfName(
  part: object,
  bytes: Uint8Array,
  start: number,
  end: number,
  names = 1,
): Footprint {
  const spans: KeySpan[] = [];
  if (arrayLength(bytes, start, end) <= names) return { spans };
  for (let at = start + headerBytes(bytes[start]!); spans.length < names;) {
    at = msgpackEnd(bytes, at, end, 0);
    const length = at < 0 ? -1 : strLength(bytes, at, end);
    if (length < 0) break;
    const from = at + headerBytes(bytes[at]!);
    const name = Buffer.from(bytes.subarray(from, Math.min(from + length, end))).toString('latin1');
    spans.push({ part, from: name, to: name });
  }
  return { spans };
}

const MAX_HOLDS = 1024;
const MAX_SPANS = 50_000;
/**
 * A slow transaction claims each hold twice, so this many claims mean that it has lost a conflict despite a
 * hold.
 */
const CONTESTED_CLAIMS = 3;
/** A character that sorts after every byte. */
const HIGHEST = '\u0100';

interface WriteHold {
  /** Its place in the line. */
  readonly number: number;
  readonly untilMs: number;
  readonly claims: number;
  readonly size: number;
  /** Sorted, and without overlaps. */
  readonly byPart: SpansByPart;
}

type SpansByPart = ReadonlyMap<object, readonly KeySpan[]>;

/**
 * The keys that were read by transactions which keep losing conflicts. The leader delays other writes to
 * those keys (`HeldRivals`), so that the next attempt succeeds. Every node learns the holds from the log, but
 * they are no part of the state: they decide when a command enters the log, and never what it does.
 */
export class WriteHolds {
  /** The place of the newest hold. */
  newest = 0;
  /** Changes whenever a held write may have become free. */
  version = 0;
  /** By ticket, the oldest first. */
  readonly #holds = new Map<number, WriteHold>();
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

  /** When the last hold ends whose transaction has lost in spite of it; 0 if there is none. */
  get contestedUntilMs(): number {
    let endMs = 0;
    for (const { claims, untilMs } of this.#holds.values())
      if (claims >= CONTESTED_CLAIMS) endMs = Math.max(endMs, untilMs);
    return endMs;
  }

  has(ticket: number): boolean {
    return this.#holds.has(ticket);
  }

  /**
   * Creates or extends the hold of a ticket. An existing hold keeps its place and its keys. `stale` are the
   * keys on which the attempt conflicted. If the hold did not cover them, the next attempt will probably read
   * different keys again (for example, the first entry of a map), so the hold is widened.
   */
  claim(ticket: number, read: readonly KeySpan[], untilMs: number, stale: readonly KeySpan[] = []): void {
    const old = this.#holds.get(ticket);
    if (old === undefined && this.#holds.size === MAX_HOLDS) return;
    let spans = read;
    if (old !== undefined) {
      const isNew = (span: KeySpan): boolean => !covers(old, span);
      const added = read.filter(isNew);
      const hasMoved = stale.some(isNew);
      spans = [...old.byPart.values(), added, hasMoved ? added.map((span) => widened(old, span)) : []].flat();
    }
    const room = MAX_SPANS - this.#spans + (old?.size ?? 0);
    let byPart = sortedByPart(spans);
    if (sizeOf(byPart) > room) byPart = sortedByPart(spans.flatMap((span) => [span, withItsMap(span)]));
    const size = sizeOf(byPart);
    if (size > room) return;
    const claims = (old?.claims ?? 0) + 1;
    this.#holds.set(ticket, { number: old?.number ?? ++this.newest, untilMs, claims, size, byPart });
    this.#spans += size - (old?.size ?? 0);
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

function sortedByPart(spans: readonly KeySpan[]): SpansByPart {
  const byPart = new Map<object, KeySpan[]>();
  for (const span of spans) {
    let ofPart = byPart.get(span.part);
    if (ofPart === undefined) byPart.set(span.part, (ofPart = []));
    if (span.from <= span.to) ofPart.push(span);
  }
  for (const [part, ofPart] of byPart) byPart.set(part, merged(ofPart));
  return byPart;
}

function sizeOf(byPart: SpansByPart): number {
  let size = 0;
  for (const { length } of byPart.values()) size += length;
  return size;
}

/**
 * Returns the whole map of a key. For a name that the hold lacks, such as `hits/12:01` after `hits/12:00`, it returns all
 * names that begin like both. It never returns a whole part, which would reach the data of unrelated apps.
 */
function widened({ byPart }: WriteHold, span: KeySpan): KeySpan {
  const held = byPart.get(span.part) ?? [];
  const at = firstUpTo(held, span.from);
  const shared = Math.max(...[at - 1, at].map((near) => sharedLength(span.from, held[near]?.from ?? '')));
  const prefix = span.from.slice(0, shared);
  return prefix === '' || prefix.includes('\0') ? withItsMap(span) : withPrefix(span.part, prefix);
}

function withItsMap(span: KeySpan): KeySpan {
  const nameEnd = span.from.indexOf('\0');
  return nameEnd < 0 ? span : withPrefix(span.part, span.from.slice(0, nameEnd + 1));
}

function withPrefix(part: object, prefix: string): KeySpan {
  return { part, from: prefix, to: prefix + HIGHEST };
}

function sharedLength(one: string, other: string): number {
  let length = 0;
  while (length < one.length && one[length] === other[length]) length++;
  return length;
}

function overlaps({ byPart }: WriteHold, { part, from, to }: KeySpan): boolean {
  const held = byPart.get(part);
  const first = held?.[firstUpTo(held, from)];
  return first !== undefined && first.from <= to;
}

function covers({ byPart }: WriteHold, { part, from, to }: KeySpan): boolean {
  const held = byPart.get(part);
  const first = held?.[firstUpTo(held, from)];
  return first !== undefined && first.from <= from && to <= first.to;
}

/**
 * Returns the place of the first span that ends at `key` or later. A binary search: comparing 10,000 changes with each of
 * 10,000 ranges would keep the leader from its heartbeats.
 */
function firstUpTo(spans: readonly KeySpan[], key: string): number {
  let low = 0;
  for (let high = spans.length; low < high;) {
    const middle = (low + high) >>> 1;
    if (spans[middle]!.to < key) low = middle + 1;
    else high = middle;
  }
  return low;
}
