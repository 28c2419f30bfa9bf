import { ByteWriter, getU64 } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import { MAP_OPS, MapOp, Maps } from '../../../protocol/machines/maps.ts';
import type { MachinePart } from '../combined/machine-part.ts';
import type { LockHolders } from '../locks/lock-part.ts';
import { ChunkReader, damaged } from '../../bytes/chunk-reader.ts';
import {
  arrayLength,
  headerBytes,
  readUint,
  writeArrayHeader,
  writeNil,
  writeStrBytes,
  writeText,
  writeUint,
} from '../../bytes/msgpack-in-place.ts';
import { RELEASE_2 } from '../features.ts';
import { CommandReader } from '../shared/command-reader.ts';
import { listNames } from '../shared/list-names.ts';
import type { ChangeMeta, SnapshotView, TickMeta } from '../state-machine.ts';
import { EntryKey, TIME_BYTES, ZERO_IN_NAME } from './entry-key.ts';
import { ANY_REVISION, MapChange, NO_VALUE, readLock } from './map-change.ts';
import { MapEntries } from './map-entries.ts';
import { countKeys, listEntries, rangeOf, writeEnd } from './map-lists.ts';
import { RecentChanges } from './recent-changes.ts';

/**
 * Limit for the size of all keys and values, plus 16 bytes for each entry. It affects results, so it must never change.
 */
const MAX_BYTES: number = 4 * 1024 ** 3;
/** How many entries expire or are cleared in one step, so that the node can do other work in between. */
const ENDED_AT_ONCE = 500;
/**
 * For this long after a new leader has taken over, no entry expires: the cluster may have been without a leader for
 * some time, when clients could not renew their entries. The time is short, so that entries expire even if leaders
 * change often.
 */
const GRACE_MS = 5000;
const RECENT_BYTES = 16 << 20;
const NO_LOCKS = 'These maps know no locks, so a change cannot name one.';
const NOTHING = new Uint8Array(0);
/**
 * A snapshot:
 * ```
 * | format u32 | graceEndMs u64 | lastRevision u64 | entries | times | names |
 * ```
 * The last three are in the format of `keyed-snapshot.ts`.
 */
const FORMAT = 1;
const HEADER_BYTES = 20;

/** A feature that the maps have had since their second version: changes that only the holder of a lock can make. */
const IF_LOCK = 'ifLock';
/** The number of elements in the commands of that version that name a lock. */
const ELEMENTS_WITH_LOCK: ReadonlyMap<number, number> = new Map(
  [Maps.put, Maps.delete, Maps.transact].map(({ op, sends }) => [
    op!,
    2 + sends.findIndex(({ name }) => name === 'ifLock'),
  ]),
);

export interface MapPartOptions {
  /** Memory for recent changes, which allow interrupted watchers to continue. Default 16 MiB. */
  readonly recentBytes?: number | undefined;
  /** The locks of the same machine. With them, changes can name a lock that the client must hold (`ifLock`). */
  readonly locks?: LockHolders | undefined;
}

/**
 * Maps from keys to values, for `combine`. Keys are text, sorted by their bytes. Values are any msgpack, stored as the
 * bytes that were received. A map is created with its first key. `Maps` lists the commands and queries.
 *
 * `conflict` with a text means that a revision or a lock is not as the command expects. Then nothing has changed.
 *
 * @example
 * const machine = combine({ name: 'shop', parts: [new MapPart()] });
 */
export class MapPart implements MachinePart {
  readonly name = 'map';
  readonly version = 1;
  readonly keeps: readonly string[] = ['maps'];
  readonly heapBytes: number = 0;
  readonly ops: readonly [number, number] = MAP_OPS;
  readonly #key = new EntryKey();
  readonly #change = new MapChange(this.#key);
  readonly #reader = new CommandReader(Maps);
  readonly #name = this.#reader.slot('name').copyTo(this.#key.bytes, TIME_BYTES);
  readonly #keyInMap = this.#reader.slot('key').copyTo(this.#key.bytes, this.#name);
  readonly #prefix = this.#reader.slot('prefix').copyTo(this.#key.bytes, this.#name);
  readonly #value = this.#reader.slot('value');
  readonly #ifRevision = this.#reader.slot('ifRevision');
  readonly #ttl = this.#reader.slot('ttlMs');
  readonly #ifLock = this.#reader.slot('ifLock');
  readonly #after = this.#reader.slot('after');
  readonly #position = this.#reader.slot('position');
  readonly #steps = [this.#reader.slot('conditions'), this.#reader.slot('changes')] as const;
  /** Until all nodes know `ifLock`, all of them refuse it. */
  #takesLock = false;
  #entries = new MapEntries();
  /** No entry expires before this time. */
  #graceEndMs = 0;
  readonly features: readonly string[];
  readonly #locks: LockHolders | null;
  readonly #changes: RecentChanges;
  #puts = 0;
  #deletions = 0;
  #ended = 0;

  constructor({ recentBytes = RECENT_BYTES, locks }: MapPartOptions = {}) {
    this.#changes = new RecentChanges(recentBytes);
    this.#locks = locks ?? null;
    this.features = locks === undefined ? [RELEASE_2] : [IF_LOCK, RELEASE_2];
  }

  featureOf(bytes: Uint8Array, start: number, end: number): string | null {
    return (
      this.#reader.featureOf(bytes, start, end) ??
      (this.#locks !== null && namesLock(bytes, start, end) ? IF_LOCK : null)
    );
  }

  makesRoom(bytes: Uint8Array, start: number, end: number): boolean {
    if (this.#reader.makesRoom(bytes, start, end)) return true;
    const isTransaction = this.#reader.command(bytes, start, end) === MapOp.transact;
    return isTransaction && this.#change.check(bytes, ...this.#steps) === '' && this.#change.putBytes === 0;
  }

  activate(feature: string): void {
    if (feature === IF_LOCK) this.#takesLock = true;
  }

  counts(): Readonly<Record<string, number>> {
    const { entries, names, allocatedBytes } = this.#entries;
    return {
      maps: names.count,
      map_keys: entries.count,
      map_bytes: entries.bytes,
      map_allocated_bytes: allocatedBytes,
      map_put_total: this.#puts,
      map_delete_total: this.#deletions,
      map_ended_total: this.#ended,
    };
  }

  apply(bytes: Uint8Array, start: number, end: number, out: ByteWriter, meta: ChangeMeta): number {
    const reader = this.#reader;
    const op = reader.command(bytes, start, end);
    if (op < 0) return reader.refuse(out);
    if (!this.#takesLock && namesLock(bytes, start, end)) return reader.refuse(out, NO_LOCKS);
    const problem = op === MapOp.transact ? this.#change.check(bytes, ...this.#steps) : this.#completeKey(op);
    if (problem !== '') return reader.refuse(out, problem);
    const status = this.#ifLock.isGiven ? this.#checkLock(bytes, out) : Status.ok;
    if (status !== Status.ok) return status;
    if (op === MapOp.transact) return this.#transact(bytes, out, meta);
    return op === MapOp.clear ? this.#clear(out, meta) : this.#changeOne(op === MapOp.put, bytes, out, meta);
  }

  query(bytes: Uint8Array, start: number, end: number, out: ByteWriter, meta: ChangeMeta): number {
    const reader = this.#reader;
    const op = reader.query(bytes, start, end);
    if (op < 0) return reader.refuse(out);
    if (op === MapOp.maps)
      return listNames(reader, this.#entries.names, out, 1, ({ page, headAt }) => {
        writeUint(out, getU64(page, headAt));
      });
    if (this.#completeKey(op) !== '') return reader.refuse(out, ZERO_IN_NAME);
    if (op === MapOp.get) return this.#get(out);
    if (op === MapOp.changes) return this.#listChanges(out, meta.revision);
    if (op === MapOp.list) listEntries(this.#entries, this.#key, reader, out, meta.revision);
    else countKeys(this.#entries, this.#key, this.#after, out);
    return Status.ok;
  }

  waitMs(bytes: Uint8Array, start: number, end: number, checked: number): number {
    // This is asked of every query, and most are gets.
    if (bytes[start + 1] === MapOp.get || this.#reader.query(bytes, start, end) !== MapOp.changes) return 0;
    const { isGiven, number: position } = this.#position;
    if (!isGiven || position < this.#changes.since || this.#changes.isOld(position)) return 0;
    if (
      this.#completeKey(MapOp.changes) !== '' ||
      this.#changes.hasNews(this.#key, Math.max(position, checked))
    )
      return 0;
    return this.#reader.slot('waitMs').number;
  }

  dueMs(): number | null {
    const { firstEndMs } = this.#entries;
    return firstEndMs === null ? null : Math.max(firstEndMs, this.#graceEndMs);
  }

  tick({ revision, timeMs, newLeader }: TickMeta): void {
    if (newLeader) this.#graceEndMs = timeMs + GRACE_MS;
    if (timeMs < this.#graceEndMs) return;
    this.#entries.end(timeMs, ENDED_AT_ONCE, this.#key, () => {
      this.#ended++;
      this.#changes.add(revision, this.#key, NOTHING, 0, -1, 0);
    });
  }

  /** Takes constant time: pages are shared, and copied when they change while the view is open. */
  snapshot(): SnapshotView {
    const view = this.#entries.view();
    const header = new ByteWriter(HEADER_BYTES)
      .u32(FORMAT)
      .u64(this.#graceEndMs)
      .u64(this.#changes.last)
      .take();
    return {
      *chunks() {
        yield header;
        yield* MapEntries.write(view);
      },
      release() {
        view.release();
      },
    };
  }

  /** Keeps the old entries until the new ones are complete. Rejects with `SNAPSHOT_DAMAGED`. */
  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const reader = new ChunkReader(chunks);
    const entries = new MapEntries();
    try {
      const format = await reader.u32();
      if (format !== FORMAT) throw damaged(`format ${format} of the maps is unknown`);
      const graceEndMs = await reader.u64();
      const lastRevision = await reader.u64();
      await entries.read(reader);
      if (!(await reader.atEnd())) throw damaged('bytes after the last map');
      this.#entries = entries;
      this.#takesLock = false;
      this.#graceEndMs = graceEndMs;
      this.#changes.restart(lastRevision);
    } finally {
      await reader.close();
    }
  }

  #get(out: ByteWriter): number {
    const entries = this.#entries;
    const revision = entries.revisionOf(this.#key);
    if (revision === 0) {
      writeNil(out);
      return Status.notFound;
    }
    writeArrayHeader(out, 3);
    writeUint(out, revision);
    writeEnd(out, entries.entryEndMs);
    entries.entries.entry.copyValue(out);
    return Status.ok;
  }

  #listChanges(out: ByteWriter, revision: number): number {
    const after = this.#position.isGiven ? this.#position.number : revision;
    if (after >= this.#changes.since) {
      this.#changes.write(out, this.#key, after, revision);
      return Status.ok;
    }
    writeText(
      out,
      `The changes after revision ${after} are no longer kept: list the map, and go on from the revision of the list ` +
        `(${revision} by now).`,
    );
    return Status.compacted;
  }

  /** Completes `#key` with the key or prefix that was read. Returns what is wrong with it; empty if nothing is. */
  #completeKey(op: number): string {
    const { end } =
      op === MapOp.put || op === MapOp.get || op === MapOp.delete ? this.#keyInMap : this.#prefix;
    return this.#key.complete(this.#name.end, end) ? '' : ZERO_IN_NAME;
  }

  /** Returns `ok` if the command's lock is held with its token. Otherwise writes the refusal. */
  #checkLock(bytes: Uint8Array, out: ByteWriter): number {
    const lock = readLock(bytes, this.#ifLock);
    if (lock === null) return this.#reader.refuse(out, 'A lock is [name, token], with a token from 1 up.');
    if (this.#locks === null) return this.#reader.refuse(out, NO_LOCKS);
    const { start, end, token } = lock;
    if (this.#locks.isHeld(bytes, start, end, token)) return Status.ok;
    const name = Buffer.from(bytes.subarray(start, end)).toString();
    writeText(out, `the lock ${JSON.stringify(name)} is not held with the token ${token} any more`);
    return Status.conflict;
  }

  #changeOne(isPut: boolean, bytes: Uint8Array, out: ByteWriter, meta: ChangeMeta): number {
    const change = this.#change;
    change.valueStart = this.#value.start;
    change.valueEnd = isPut ? this.#value.end : NO_VALUE;
    change.ttlMs = isPut ? this.#ttl.number : 0;
    change.ifRevision = this.#ifRevision.isGiven ? this.#ifRevision.number : ANY_REVISION;
    const need = this.#key.end + change.valueEnd - change.valueStart;
    if (isPut && this.#entries.entries.bytes + need > MAX_BYTES && this.#growth() > 0) return overLimit(out);
    if (change.ifRevision !== ANY_REVISION && !this.#isAsExpected()) return this.#conflict(out);
    if (!isPut && this.#entries.revisionOf(this.#key) === 0) {
      writeNil(out);
      return Status.notFound;
    }
    this.#carryOut(bytes, meta);
    writeUint(out, meta.revision);
    return Status.ok;
  }

  #transact(bytes: Uint8Array, out: ByteWriter, meta: ChangeMeta): number {
    const change = this.#change;
    const [conditions, changes] = this.#steps;
    let last = 0;
    const holds = (number: number): boolean => {
      last = number;
      return this.#isAsExpected();
    };
    if (!change.eachCondition(bytes, conditions, holds))
      return this.#conflict(out, `Condition ${last} does not hold: `);
    if (this.#entries.entries.bytes + change.putBytes > MAX_BYTES) {
      let growth = 0;
      change.eachChange(bytes, changes, () => (growth += this.#growth()));
      if (growth > 0) return overLimit(out);
    }
    change.eachChange(bytes, changes, () => {
      // Deleting a key that does not exist is not a change.
      if (change.valueEnd !== NO_VALUE || this.#entries.revisionOf(this.#key) > 0)
        this.#carryOut(bytes, meta);
    });
    writeUint(out, meta.revision);
    return Status.ok;
  }

  /**
   * Deletes some keys with the prefix, because one long `apply` would stop the heartbeats. Writes `[deleted, after]`:
   * where the next command continues, or nil. Keys that are put before that place meanwhile stay, so that clearing ends.
   */
  #clear(out: ByteWriter, meta: ChangeMeta): number {
    const key = this.#key;
    const cursor = this.#entries.entries.cursor(rangeOf(key, this.#after));
    const found: Buffer[] = [];
    while (found.length < ENDED_AT_ONCE && cursor.next())
      found.push(Buffer.from(cursor.key.buffer.subarray(0, cursor.key.position)));
    this.#change.valueEnd = NO_VALUE;
    this.#change.ttlMs = 0;
    for (const one of found) {
      key.set(one, 0, one.length);
      this.#carryOut(NOTHING, meta);
    }
    writeArrayHeader(out, 2);
    writeUint(out, found.length);
    if (found.length < ENDED_AT_ONCE) writeNil(out);
    else writeStrBytes(out, key.bytes, key.nameEnd + 1, key.end);
    return Status.ok;
  }

  /** Carries out `#change`. A key to be deleted must exist. */
  #carryOut(bytes: Uint8Array, { revision, timeMs }: ChangeMeta): void {
    const { valueStart, valueEnd, ttlMs } = this.#change;
    const endMs = ttlMs === 0 ? 0 : timeMs + ttlMs;
    this.#changes.add(revision, this.#key, bytes, valueStart, valueEnd, endMs);
    if (valueEnd < 0) {
      this.#deletions++;
      this.#entries.delete(this.#key);
      return;
    }
    this.#puts++;
    this.#entries.put(this.#key, bytes, valueStart, valueEnd, revision, endMs);
  }

  /** Returns by how many bytes `#change` enlarges the entries. */
  #growth(): number {
    const { valueStart, valueEnd } = this.#change;
    const { entries } = this.#entries;
    const before = this.#entries.revisionOf(this.#key) === 0 ? 0 : this.#key.end + entries.entry.valueBytes;
    return (valueEnd < 0 ? 0 : this.#key.end + valueEnd - valueStart) - before;
  }

  #isAsExpected(): boolean {
    return this.#entries.revisionOf(this.#key) === this.#change.ifRevision;
  }

  #conflict(out: ByteWriter, what = ''): number {
    const { ifRevision } = this.#change;
    const found = this.#entries.revisionOf(this.#key);
    const now = found === 0 ? 'there is no such key' : `the key has revision ${found}`;
    const expected = ifRevision === 0 ? 'it was to be new' : `revision ${ifRevision} was expected`;
    writeText(out, `${what}${now}, and ${expected}`);
    return Status.conflict;
  }
}

/** Whether a put, a deletion or a transaction has the field `ifLock`, even if it is nil. */
function namesLock(bytes: Uint8Array, start: number, end: number): boolean {
  const elements = arrayLength(bytes, start, end);
  if (elements < 4) return false;
  const op = readUint(bytes, start + headerBytes(bytes[start]!), end);
  return elements >= (ELEMENTS_WITH_LOCK.get(op) ?? Infinity);
}

function overLimit(out: ByteWriter): number {
  writeText(out, 'The maps have reached their limit.');
  return Status.limit;
}
