import { ByteWriter, getU64, setU64, viewOf } from '../../../../protocol/byte-writer.ts';
import {
  patchWideArrayHeader,
  writeArrayHeader,
  writeStrBytes,
  writeUint,
  writeWideArrayHeader,
} from '../../../bytes/msgpack-in-place.ts';
import { copyWords, LastView } from '../../../bytes/short-copy.ts';
import type { Topics } from '../../../machine/topics.ts';
import { MapOp, TOPIC_PREFIX } from '../operations.ts';
import { type EntryKey, TIME_BYTES } from './entry-key.ts';
import { writeEnd } from './map-entries.ts';
import { type History, SharedHistory } from './shared-history.ts';

/**
 * The format of a stored change:
 * ```
 * | bytes u32 | keyBytes u32 | revision u64 | endMs u64 | key … | value … |
 * ```
 * Marks in `keyBytes` say that the change is a deletion, or that it made a new key. `key` is the `EntryKey`, which
 * includes the name of the map.
 */
const HEADER_BYTES = 24;
const DELETION = 0x8000_0000;
const CREATION = 0x4000_0000;
const KEY_BYTES = 0xffff;
/** Small, because a search reads whole blocks. */
const BLOCK_BYTES = 16 * 1024;
/** An answer ends after the revision with which it reaches this size. */
const MAX_ANSWER_BYTES = 1 << 20;
/** After this many changes that do not concern a watcher, it is sent its new position. */
const MAX_PASSED = 2000;
/** The histories of all namespaces together may have this many times the size of one. */
const TOGETHER = 2;

/** A saved history is `| format u32 | since u64 |`, followed by `| bytes u32 | changes … |` for each block. */
const SAVED_FORMAT = 1;
const SAVED_HEADER_BYTES = 12;

const values = new LastView();

interface Block {
  readonly view: DataView;
  readonly bytes: Uint8Array;
  end: number;
  lastRevision: number;
  /** Whether `save` has returned a view of it. The node may still be writing that, so the memory must not be reused. */
  isLent: boolean;
}

/** A stored change. */
interface Place {
  readonly block: Block;
  readonly at: number;
}

/** The latest changes of all maps, for watchers. They are not part of the state: each node has its own. */
export class WatchHistory implements History {
  /** Is told which watchers a change concerns; null without a node. */
  topics: Topics | null = null;
  /** See `RecentHistory.epoch`. */
  epoch: object = {};
  readonly #maxBytes: () => number;
  #blocks: Block[] = [];
  #newest: Block | undefined;
  #bytes = 0;
  /** All changes after this revision are stored here. */
  #since = 0;
  #last = 0;
  /** Size of the blocks that were begun, or given up for other namespaces, since all watchers were last checked. */
  #newBytes = 0;
  /** Null before the first change, and without a node. */
  #shared: SharedHistory | null = null;

  constructor(maxBytes: () => number) {
    this.#maxBytes = maxBytes;
  }

  get bytes(): number {
    return this.#bytes;
  }

  yieldOldest(): boolean {
    if (this.#blocks.length < 2) return false;
    this.#moved(this.#dropOldest().bytes.length);
    return true;
  }

  /** The size that this history can keep, whatever other namespaces do. */
  get #sureBytes(): number {
    return this.#maxBytes() * Math.min(1, TOGETHER / (this.#shared?.count ?? 1));
  }

  /** Revision of the last change. */
  get last(): number {
    return this.#last;
  }

  /** Revision after which no change is missing. */
  get since(): number {
    return this.#since;
  }

  /** Forgets all changes, because a snapshot has replaced the state. `revision`: the last change in the snapshot. */
  restart(revision: number): void {
    this.epoch = {};
    this.#blocks = [];
    this.#newest = undefined;
    this.#bytes = 0;
    this.#since = this.#last = revision;
  }

  /** See `RecentHistory.save`. */
  save(revision: number, savedRevision = 0): Uint8Array[] {
    const since = Math.max(this.#since, revision);
    if (since >= this.#last) return [];
    const pieces: Uint8Array[] = [new ByteWriter(SAVED_HEADER_BYTES).u32(SAVED_FORMAT).u64(since).take()];
    const after = Math.max(since, savedRevision);
    const blocks = this.#after(after);
    const lengths = Buffer.allocUnsafeSlow(4 * blocks.length);
    for (const [i, block] of blocks.entries()) {
      const { bytes, view, end } = block;
      let at = 0;
      while (getU64(view, at + 8) <= after) at += view.getUint32(at, true);
      lengths.writeUInt32LE(end - at, 4 * i);
      pieces.push(lengths.subarray(4 * i, 4 * i + 4), bytes.subarray(at, end));
      block.isLent = true;
    }
    return pieces;
  }

  /** See `RecentHistory.load`. The changes are used only if they include the last change of the restored state. */
  load(saved: readonly Uint8Array[]): void {
    const views = saved.map((bytes) => viewOf(bytes));
    if (views.some((view) => view.getUint32(0, true) !== SAVED_FORMAT)) return;
    const restored = this.#last;
    // Only the last header says from where on no change is missing.
    const since = getU64(views.at(-1)!, 4);
    this.restart(since);
    for (const [i, view] of views.entries())
      for (let at = SAVED_HEADER_BYTES; at < saved[i]!.length;) {
        const end = at + 4 + view.getUint32(at, true);
        for (at += 4; at < end; at += view.getUint32(at, true)) {
          const revision = getU64(view, at + 8);
          if (revision <= since || revision > restored) continue;
          const bytes = view.getUint32(at, true);
          const block = this.#blockFor(bytes);
          copyWords(view, at, at + bytes, block.view, block.end);
          block.end += bytes;
          block.lastRevision = this.#last = revision;
        }
      }
    if (this.#last !== restored) this.restart(restored);
  }

  /** Adds a change: the entry of `key` got the value `source[start, end)`, or was deleted if `end` is −1. */
  add(
    revision: number,
    key: EntryKey,
    source: Uint8Array,
    start: number,
    end: number,
    endMs: number,
    isNew = false,
  ): void {
    const keyBytes = key.end - TIME_BYTES;
    const bytes = HEADER_BYTES + keyBytes + (end < 0 ? 0 : end - start);
    const block = this.#blockFor(bytes);
    const { view } = block;
    const at = block.end;
    view.setUint32(at, bytes, true);
    view.setUint32(
      at + 4,
      end < 0 ? (keyBytes | DELETION) >>> 0 : isNew ? keyBytes | CREATION : keyBytes,
      true,
    );
    setU64(view, at + 8, revision);
    setU64(view, at + 16, endMs);
    copyWords(key.view, TIME_BYTES, key.end, view, at + HEADER_BYTES);
    if (end >= 0) copyWords(values.of(source), start, end, view, at + HEADER_BYTES + keyBytes);
    block.end = at + bytes;
    block.lastRevision = this.#last = revision;
    this.topics?.touchPrefixes(key.bytes, TIME_BYTES, key.end, MapOp.changes);
  }

  /** Returns the topic for watchers of the keys that begin with `key`. */
  topicOf(key: EntryKey): number | null {
    return this.topics?.topicOfPrefix(key.bytes, TIME_BYTES, key.end, MapOp.changes) ?? null;
  }

  /**
   * Whether a watcher at `revision` needs a newer position now, because the changes after its present one will soon be
   * dropped, or would be lost in a crash because a snapshot covers them.
   */
  isOld(revision: number): boolean {
    if (revision < Math.min(this.#last, this.topics?.snapshotRevision ?? 0)) return true;
    const blocks = this.#blocks;
    return this.#bytes > this.#sureBytes / 2 && blocks[blocks.length >>> 1]!.lastRevision > revision;
  }

  /**
   * Whether there is anything to send to a watcher that is at `revision` and watches the keys that begin with `key`.
   */
  hasNews(key: EntryKey, revision: number): boolean {
    if (revision < this.#since) return true;
    if (revision >= this.#last) return false;
    let passed = 0;
    for (const block of this.#after(revision)) {
      for (let at = 0; at < block.end; at += block.view.getUint32(at, true)) {
        if (getU64(block.view, at + 8) <= revision) continue;
        if (++passed > MAX_PASSED || begins(block, at, key)) return true;
      }
    }
    return false;
  }

  /**
   * Writes `[position, [change, …]]` with the changes after `revision` to keys that begin with `key`. The changes of
   * one revision stay together, with one for each key. `now` is the revision of the state, which becomes the position if nothing is left out.
   */
  write(out: ByteWriter, key: EntryKey, revision: number, now: number): void {
    const keyStart = key.nameEnd + 1 - TIME_BYTES;
    writeArrayHeader(out, 2);
    const positionAt = out.position;
    // Always in the longest form, because the position is known only at the end.
    out.u8(0xcf).ensure(8);
    out.position += 8;
    const header = out.position;
    writeWideArrayHeader(out, 0);
    let count = 0;
    let position = Math.max(now, revision);
    let previous = revision;
    const isTopic = key.bytes.toString('latin1', TIME_BYTES, key.nameEnd).startsWith(TOPIC_PREFIX);
    const ofRevision: Place[] = [];
    const writeRevision = (): void => {
      for (const place of isTopic ? ofRevision : netChanges(ofRevision)) {
        writeChange(out, place, keyStart);
        count++;
      }
      ofRevision.length = 0;
    };
    search: for (const block of this.#after(revision)) {
      const { view } = block;
      for (let at = 0; at < block.end; at += view.getUint32(at, true)) {
        const changed = getU64(view, at + 8);
        if (changed <= revision) continue;
        if (changed !== previous && ofRevision.length > 0) writeRevision();
        if (changed !== previous && out.position - header > MAX_ANSWER_BYTES) {
          position = previous;
          break search;
        }
        previous = changed;
        if (begins(block, at, key)) ofRevision.push({ block, at });
      }
    }
    writeRevision();
    patchWideArrayHeader(out, header, count);
    out.view.setUint32(positionAt + 1, Math.floor(position / 4_294_967_296));
    out.view.setUint32(positionAt + 5, position >>> 0);
  }

  /** Returns the blocks that have changes after `revision`. */
  #after(revision: number): Block[] {
    const blocks = this.#blocks;
    let first = blocks.length;
    while (first > 0 && blocks[first - 1]!.lastRevision > revision) first--;
    return first === 0 ? blocks : blocks.slice(first);
  }

  #blockFor(bytes: number): Block {
    const block = this.#newest;
    return block === undefined || block.end + bytes > block.bytes.length ? this.#begin(bytes) : block;
  }

  #begin(bytes: number): Block {
    let old: Block | undefined;
    while (this.#blocks.length > 0 && this.#bytes + Math.max(bytes, BLOCK_BYTES) > this.#maxBytes())
      old = this.#dropOldest();
    const isOldFit = old?.bytes.length === BLOCK_BYTES && !old.isLent && bytes <= BLOCK_BYTES;
    const memory = isOldFit ? old!.bytes : Buffer.allocUnsafeSlow(Math.max(bytes, BLOCK_BYTES));
    const block = { bytes: memory, view: viewOf(memory), end: 0, lastRevision: 0, isLent: false };
    this.#blocks.push(block);
    this.#newest = block;
    this.#bytes += memory.length;
    this.#moved(memory.length);
    if (this.topics !== null) this.topics.historyBytes += memory.length;
    if (this.topics !== null && this.#shared === null)
      (this.#shared = SharedHistory.of(this.topics)).join(this);
    this.#shared?.trim(TOGETHER * this.#maxBytes());
    return block;
  }

  #dropOldest(): Block {
    const old = this.#blocks.shift()!;
    this.#bytes -= old.bytes.length;
    this.#since = old.lastRevision;
    return old;
  }

  /** Watchers that no change concerns must learn their new positions, too, before the old ones are dropped. */
  #moved(bytes: number): void {
    this.#newBytes += bytes;
    if (this.topics === null || this.#newBytes < this.#sureBytes / 8) return;
    this.#newBytes = 0;
    this.topics.recalls++;
  }
}

/**
 * Returns the last change of each key, unless the key was absent before and is so afterwards. A transaction that debits
 * an account and then credits it must not show the balance in between.
 */
function netChanges(changes: readonly Place[]): readonly Place[] {
  if (changes.length < 2) return changes;
  const byKey = new Map<string, { readonly last: Place; readonly isNew: boolean }>();
  for (const place of changes) {
    const { bytes } = place.block;
    const keyAt = bytes.byteOffset + place.at + HEADER_BYTES;
    const key = Buffer.from(bytes.buffer, keyAt, markOf(place) & KEY_BYTES).toString('latin1');
    const isNew = byKey.get(key)?.isNew ?? (markOf(place) & CREATION) !== 0;
    byKey.delete(key);
    byKey.set(key, { last: place, isNew });
  }
  return [...byKey.values()].flatMap(({ last, isNew }) => (isNew && markOf(last) >= DELETION ? [] : last));
}

function markOf({ block, at }: Place): number {
  return block.view.getUint32(at + 4, true);
}

/** Writes `[key, revision]` for a deletion, and otherwise `[key, revision, endMs, value]`. */
function writeChange(out: ByteWriter, place: Place, keyStart: number): void {
  const {
    block: { bytes, view },
    at,
  } = place;
  const mark = markOf(place);
  const valueAt = at + HEADER_BYTES + (mark & KEY_BYTES);
  writeArrayHeader(out, mark >= DELETION ? 2 : 4);
  writeStrBytes(out, bytes, at + HEADER_BYTES + keyStart, valueAt);
  writeUint(out, getU64(view, at + 8));
  if (mark >= DELETION) return;
  writeEnd(out, getU64(view, at + 16));
  out.bytes(bytes, valueAt, at + view.getUint32(at, true));
}

/** Whether the key of the change at `at` begins with `key`. */
function begins({ bytes, view }: Block, at: number, key: EntryKey): boolean {
  const length = key.end - TIME_BYTES;
  if ((view.getUint32(at + 4, true) & KEY_BYTES) < length) return false;
  const start = at + HEADER_BYTES;
  for (let i = 0; i < length; i++) if (bytes[start + i] !== key.bytes[TIME_BYTES + i]) return false;
  return true;
}
