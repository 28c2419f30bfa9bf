import { ByteWriter, copyOf } from '../../../../protocol/byte-writer.ts';
import { Status } from '../../../../protocol/constants.ts';
import { MAX_MERGED_KEY_BYTES, MAX_MERGED_NAME_BYTES, Merged, MergedKind, MergedOp } from '../operations.ts';
import { writeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { CommandReader, type Slot } from '../../../bytes/command-reader.ts';
import { writeBool, writeNil, writeText } from '../../../bytes/msgpack-in-place.ts';
import { beginChange, ChangeOp, ChangeReader, endChange, writeKeyChange } from './change-record.ts';
import type { Comparison } from './comparison.ts';
import type { MergeState } from './merge-state.ts';
import { CONTAINER_BYTES } from './crdt-store.ts';
import type { Position } from './position.ts';
import { DisplacedValues, type Repeats, type Run } from './repeats.ts';
import type { KnownReplica } from './replicas.ts';
import { writeBig } from './sums.ts';
import { applyChange } from './apply-change.ts';
import type { Version } from './versions.ts';

const MAX_TOTAL = BigInt(Number.MAX_SAFE_INTEGER);
const NO_VALUE = new Uint8Array(0);

/** The status of a command, and what is needed to undo it. */
export type Applied = Pick<Run, 'change' | 'displacedMs'> & { readonly status: number };

/**
 * Applies the commands that `Merged` declares. Each command becomes a change record, which is then applied
 * like one from another node.
 */
export class LocalChanges {
  readonly #state: MergeState;
  readonly #comparison: Comparison;
  readonly #maxBytes: number;
  readonly #name = Buffer.alloc(MAX_MERGED_NAME_BYTES);
  #nameEnd = 0;
  readonly #key = Buffer.alloc(MAX_MERGED_KEY_BYTES);
  #keyEnd = 0;
  readonly #command = new CommandReader(Merged);
  readonly #given = {
    name: this.#command.slot('name').copyTo(this.#name, 0),
    key: this.#command.slot('key').copyTo(this.#key, 0),
    member: this.#command.slot('member').copyTo(this.#key, 0),
    value: this.#command.slot('value'),
    by: this.#command.slot('by'),
  };
  /** Shows the last change. */
  readonly #reader = new ChangeReader();
  /**
   * Whether the last change is an addition that can still grow, because it exists only in `changes` and in the state
   * here.
   */
  #isOpen = false;
  /** The last key that `concede` examined. */
  #conceded: Uint8Array | undefined;
  readonly #displaced = new DisplacedValues();
  /** The valid version that the last command found at its key. */
  #found: Version | undefined;

  constructor(state: MergeState, comparison: Comparison, maxBytes: number) {
    this.#state = state;
    this.#comparison = comparison;
    this.#maxBytes = maxBytes;
  }

  apply(
    bytes: Uint8Array,
    start: number,
    end: number,
    timeMs: number,
    answer: ByteWriter,
    changes: ByteWriter,
  ): number {
    const op = this.#command.command(bytes, start, end);
    const { name, key, member, value, by } = this.#given;
    this.#nameEnd = name.end;
    switch (op) {
      case MergedOp.add:
        return this.#add(by.number, answer, changes);
      case MergedOp.setAdd: {
        const versions = this.#select(MergedKind.set, member);
        if (!this.#put(MergedKind.set, versions, NO_VALUE, timeMs, changes)) return full(answer);
        writeBool(answer, versions.length === 0);
        return Status.ok;
      }
      case MergedOp.mapPut: {
        const versions = this.#select(MergedKind.map, key);
        if (!this.#put(MergedKind.map, versions, bytes.subarray(value.start, value.end), timeMs, changes))
          return full(answer);
        writeNil(answer);
        return Status.ok;
      }
      case MergedOp.setRemove:
        return this.#delete(MergedKind.set, member, answer, changes);
      case MergedOp.mapDelete:
        return this.#delete(MergedKind.map, key, answer, changes);
      default:
        return this.#command.refuse(answer);
    }
  }

  /** Like `apply`, for a command that may turn out to be a repeat. */
  applyKeyed(...args: Parameters<LocalChanges['apply']>): Applied {
    const changes = args[5];
    const at = changes.position;
    this.seal();
    const status = this.apply(...args);
    if (changes.position === at) return { status, change: NO_VALUE, displacedMs: 0 };
    const { bytes, end, kind, number } = this.#reader;
    if (kind === MergedKind.counter) return { status, change: copyOf(bytes, at, end), displacedMs: 0 };
    // The bytes of `#found` are still valid, because the change has read no other key.
    const found = this.#found;
    if (found !== undefined)
      this.#displaced.keep(this.#position(kind), { replica: this.#replica(), number }, found);
    return { status, change: copyOf(bytes, at, this.#reader.valueAt), displacedMs: found?.stamp ?? 0 };
  }

  /** Undoes a run of this node that was a duplicate of `first`. */
  undo(repeat: Run, first: Run, repeats: Repeats, changes: ByteWriter): void {
    const correction = repeats.correct(repeat, first, this.#displaced);
    if (correction === null) return;
    const { kind, name, key } = correction;
    this.#name.set(name);
    this.#nameEnd = name.length;
    this.#change(kind, correction.op, changes, () => {
      const stamp = correction.op === ChangeOp.put ? correction.stamp : 0;
      if (correction.op === ChangeOp.add) writeBig(changes, correction.by);
      else writeKeyChange(changes, stamp, key, 0, key.length, correction.replaced);
      if (correction.op === ChangeOp.put) changes.bytes(correction.value);
    });
  }

  /**
   * Removes map values that have lost to another value written at the same time, if this replica wrote them or their
   * replica has ended. Only the valid value is kept. Examines up to `limit` keys, and returns whether there are more.
   */
  concede(limit: number, changes: ByteWriter, repeats: Repeats): boolean {
    const { store, replicas } = this.#state;
    const cursor = store.contested.cursor({ from: this.#conceded });
    for (; limit > 0; limit--) {
      if (!cursor.next()) {
        this.#conceded = undefined;
        return false;
      }
      const { key, entry } = cursor;
      const name = new ByteWriter(256);
      entry.copyValue(name);
      this.#nameEnd = name.buffer.copy(this.#name, 0, 1, name.position);
      this.#keyEnd = key.buffer.copy(this.#key, 0, CONTAINER_BYTES, key.position);
      this.#conceded = copyOf(key.buffer, 0, key.position);
      store.select(MergedKind.map, this.#name, 0, this.#nameEnd);
      const [valid, ...lost] = store.versions(this.#key, 0, this.#keyEnd);
      // A value that a duplicate wrote is about to be undone, and a losing value will take its place, so keep
      // those.
      if (valid === undefined || repeats.wrote(valid)) continue;
      const own = lost.filter(({ replica }) => replica === this.#replica() || replicas.isClosed(replica));
      if (own.length > 0) this.#remove(MergedKind.map, own, changes);
    }
    return true;
  }

  /** Makes the last change final. Call this before the changes are sent or stored. */
  seal(): void {
    this.#isOpen = false;
  }

  #add(by: number, answer: ByteWriter, changes: ByteWriter): number {
    const { store } = this.#state;
    const exists = store.select(MergedKind.counter, this.#name, 0, this.#nameEnd);
    if (!exists && this.#isFull(this.#nameEnd)) return full(answer);
    const total = store.sums().total + BigInt(by);
    if (total > MAX_TOTAL || total < -MAX_TOTAL) {
      writeText(answer, 'A counter holds whole numbers up to 2^53 - 1, and the sum would be beyond that.');
      return Status.limit;
    }
    if (this.#isOpen && this.#endsWithCounter(changes)) this.#grow(BigInt(by));
    else {
      this.#change(MergedKind.counter, ChangeOp.add, changes, () => writeBig(changes, BigInt(by)));
      this.#isOpen = true;
    }
    writeValue(answer, Number(total));
    return Status.ok;
  }

  /** Whether the last record in `changes` is the last change, and changes the counter with the current name. */
  #endsWithCounter(changes: ByteWriter): boolean {
    const { bytes, end, nameAt, nameEnd } = this.#reader;
    if (bytes !== changes.buffer || end !== changes.position) return false;
    if (nameEnd - nameAt !== this.#nameEnd) return false;
    for (let i = nameAt; i < nameEnd; i++) if (bytes[i] !== this.#name[i - nameAt]) return false;
    return true;
  }

  /**
   * Adds `by` to the last change instead of making a new one, so that many additions in a row cost other nodes and the
   * disk no more than one.
   */
  #grow(by: bigint): void {
    const { store, recent } = this.#state;
    const change = this.#reader;
    const sum = change.by + by;
    change.view.setBigInt64(change.nameEnd, sum, true);
    recent.growLast(sum);
    const sums = store.sums();
    sums.grow(this.#replica(), by);
    store.setSums(sums);
  }

  /** Makes a key or member of the current name the current one, and returns its versions. */
  #select(kind: MergedKind, key: Slot): readonly Version[] {
    const { store } = this.#state;
    this.#keyEnd = key.end;
    store.select(kind, this.#name, 0, this.#nameEnd);
    if (!this.#displaced.isEmpty) this.#displaced.forget(this.#position(kind));
    const versions = store.versions(this.#key, 0, this.#keyEnd);
    this.#found = versions[0];
    return versions;
  }

  #position(kind: MergedKind): Position {
    return { kind, name: this.#name.subarray(0, this.#nameEnd), key: this.#key.subarray(0, this.#keyEnd) };
  }

  /** Replaces the versions of the current key. Returns false if that would exceed the limit. */
  #put(
    kind: MergedKind,
    versions: readonly Version[],
    value: Uint8Array,
    timeMs: number,
    changes: ByteWriter,
  ): boolean {
    const replaced = versions.reduce((bytes, version) => bytes + version.end - version.start, 0);
    const more = versions.length > 0 ? -replaced : this.#nameEnd + this.#keyEnd;
    if (this.#isFull(more + value.length)) return false;
    this.#change(kind, ChangeOp.put, changes, () => {
      writeKeyChange(changes, timeMs, this.#key, 0, this.#keyEnd, versions);
      changes.bytes(value);
    });
    return true;
  }

  #delete(kind: MergedKind, key: Slot, answer: ByteWriter, changes: ByteWriter): number {
    const versions = this.#select(kind, key);
    const had = versions.length > 0;
    if (had) this.#remove(kind, versions, changes);
    writeBool(answer, had);
    return Status.ok;
  }

  #remove(kind: MergedKind, versions: readonly Version[], changes: ByteWriter): void {
    this.#change(kind, ChangeOp.remove, changes, () => {
      writeKeyChange(changes, 0, this.#key, 0, this.#keyEnd, versions);
    });
  }

  /** Writes a change to the current name, and applies it. */
  #change(kind: MergedKind, op: ChangeOp, changes: ByteWriter, writeBody: () => void): void {
    this.#isOpen = false;
    const replica = this.#replica();
    const number = replica.seen + 1;
    const decision = this.#state.decisions.latestDrop;
    const at = beginChange(changes, { kind, op, replica, number, decision }, this.#name, 0, this.#nameEnd);
    writeBody();
    endChange(changes, at);
    applyChange(
      this.#state,
      this.#comparison,
      this.#reader.read(changes.buffer, changes.view, at, changes.position),
    );
  }

  /** Returns the replica that this node writes as. It enters the table only when it is needed. */
  #replica(): KnownReplica {
    return this.#state.replicas.at(this.#state.replica, 0);
  }

  #isFull(more: number): boolean {
    return more > 0 && this.#state.store.bytes + more > this.#maxBytes;
  }
}

function full(answer: ByteWriter): number {
  writeText(answer, 'There is too much CRDT data: remove some of it first.');
  return Status.limit;
}
