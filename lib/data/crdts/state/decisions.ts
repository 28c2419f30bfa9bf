import { ByteWriter, copyOf, getU64, viewOf } from '../../../../protocol/byte-writer.ts';
import { MergedKind } from '../operations.ts';
import type { CrdtStore } from './crdt-store.ts';
import type { RecentChanges } from './recent-changes.ts';
import { malformed, RecordType } from './change-record.ts';
import { REPLICA_BYTES, type Replicas } from './replicas.ts';

/*
 * Decisions made by consensus, as stored in journals and sent between nodes:
 * | bytes u32 | type u8 | 0 u24 | after u64 | upTo u64 | then for each | number u64 | bytes u16 | content … |
 *
 * The record contains those decisions after `after`, up to `upTo`, that still matter.
 */
const HEADER_BYTES = 24;
const ITEM_BYTES = 10;

/**
 * The type of a decision: the first byte of its content. Types 1 … 3 drop the name that follows, of that `MergedKind`.
 * Changes to the name by nodes that do not know the decision yet are dropped too.
 */
const What = {
  /** A replica has ended. Its id and the number of its last change follow. */
  retire: 0,
  /** All members have all changes that were made without knowledge of the decisions up to the number that follows. */
  settle: 4,
} as const;

/** Encodes the decision that a replica has ended with the change `last`. */
export function encodeRetire(replica: Uint8Array, last: number): Uint8Array {
  return new ByteWriter(32).u8(What.retire).bytes(replica).u64(last).take();
}

/** Encodes the decision to remove a counter, set or map. */
export function encodeDrop(kind: MergedKind, name: string): Uint8Array {
  return new ByteWriter(32).u8(kind).bytes(Buffer.from(name)).take();
}

/** Returns what a decision drops, such as `counter likes`; null for the other decisions. */
export function droppedBy(content: Uint8Array): string | null {
  const [kind] = Object.entries(MergedKind).find(([, number]) => number === content[0]) ?? [];
  return kind === undefined ? null : `${kind} ${Buffer.from(content.subarray(1)).toString()}`;
}

/** Encodes the decision that names dropped by decisions up to `number` can be forgotten. */
export function encodeSettle(number: number): Uint8Array {
  return new ByteWriter(32).u8(What.settle).u64(number).take();
}

interface Item {
  readonly number: number;
  readonly content: Uint8Array;
}

/** The decisions about CRDT data that were made by consensus, numbered 1, 2, 3 … */
export class Decisions {
  /** Number of the last decision that was applied. */
  latest = 0;
  /** Number of the last one that dropped a name. */
  latestDrop = 0;
  /**
   * Names dropped by decisions up to this one are forgotten. A node that has not received those decisions must compare
   * its state instead.
   */
  settled = 0;
  readonly #store: CrdtStore;
  readonly #replicas: Replicas;
  readonly #recent: RecentChanges;

  constructor(store: CrdtStore, replicas: Replicas, recent: RecentChanges) {
    this.#store = store;
    this.#recent = recent;
    this.#replicas = replicas;
  }

  /** Whether the name was dropped after a change that carries `decision` was made. */
  hasDropped(kind: MergedKind, bytes: Uint8Array, start: number, end: number, decision: number): boolean {
    const { drops } = this.#store;
    if (drops.count === 0 || !drops.find(keyOf(kind, bytes.subarray(start, end)))) return false;
    return getU64(drops.entry.page, drops.entry.headAt) > decision;
  }

  /** Applies the decisions in a record. Returns false if earlier decisions are missing. */
  apply(bytes: Uint8Array, start: number, end: number): boolean {
    const view = viewOf(bytes);
    const upTo = getU64(view, start + 16);
    if (upTo <= this.latest) return true;
    if (getU64(view, start + 8) > this.latest) return false;
    for (let at = start + HEADER_BYTES; at < end;) {
      const from = at + ITEM_BYTES;
      const next = from + view.getUint16(at + 8, true);
      if (next > end) throw malformed('a decision is truncated');
      const number = getU64(view, at);
      if (number > this.latest) this.#decide(number, bytes.subarray(from, next));
      at = next;
    }
    this.latest = upTo;
    this.#replicas.fold(upTo);
    return true;
  }

  /** Writes a record with all decisions after `after`. */
  writeAfter(out: ByteWriter, after: number): void {
    const items: Item[] = [];
    for (const { id, retiredBy, last } of this.#replicas.list)
      if (retiredBy > after) items.push({ number: retiredBy, content: encodeRetire(id, last) });
    const cursor = this.#store.drops.cursor();
    while (cursor.next()) {
      const number = getU64(cursor.entry.page, cursor.entry.headAt);
      if (number > after) items.push({ number, content: copyOf(cursor.key.buffer, 0, cursor.key.position) });
    }
    if (this.settled > 0) items.push({ number: this.latest, content: encodeSettle(this.settled) });
    items.sort((a, b) => a.number - b.number);
    writeDecisions(out, after, this.latest, items);
  }

  /** Forgets which names were dropped by decisions up to `number`. */
  settle(number: number): void {
    if (number <= this.settled) return;
    this.settled = number;
    // A node that has missed earlier changes must not get them one by one, because it could not tell which names were
    // dropped.
    this.#recent.clear(this.#replicas.list);
    const cursor = this.#store.drops.cursor();
    while (cursor.next())
      if (getU64(cursor.entry.page, cursor.entry.headAt) <= number)
        this.#store.drops.delete(cursor.key.buffer, 0, cursor.key.position);
  }

  #decide(number: number, content: Uint8Array): void {
    const what = content[0]!;
    const view = viewOf(content);
    if (what === What.retire) {
      this.#replicas.retire(this.#replicas.at(content, 1), number, getU64(view, 1 + REPLICA_BYTES));
    } else if (what === What.settle) {
      this.latestDrop = Math.max(this.latestDrop, getU64(view, 1));
      // A node that has not applied all of those decisions does not know which names to drop.
      if (getU64(view, 1) <= this.latest) this.settle(getU64(view, 1));
    } else if (what >= MergedKind.counter && what <= MergedKind.map) {
      this.latestDrop = number;
      this.#store.drops.set(content, 0, content.length, content, 0, 0);
      const { page, headAt } = this.#store.drops.entry;
      page.setUint32(headAt, number, true);
      page.setUint32(headAt + 4, Math.floor(number / 2 ** 32), true);
      if (this.#store.select(what as MergedKind, content, 1, content.length)) this.#store.drop();
    } else throw malformed(`decision ${what} is unknown`);
  }
}

/** Writes a record of decisions. */
export function writeDecisions(out: ByteWriter, after: number, upTo: number, items: readonly Item[]): void {
  const at = out.position;
  out.u32(0).u32(RecordType.decision).u64(after).u64(upTo);
  for (const { number, content } of items) out.u64(number).u16(content.length).bytes(content);
  out.patchU32(at, out.position - at);
}

function keyOf(kind: MergedKind, name: Uint8Array): Uint8Array {
  const key = new Uint8Array(1 + name.length);
  key[0] = kind;
  key.set(name, 1);
  return key;
}
