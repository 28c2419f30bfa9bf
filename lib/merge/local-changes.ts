import { ByteWriter, copyOf } from '../../protocol/byte-writer.ts';
import { Status } from '../../protocol/constants.ts';
import {
  MAX_MERGED_KEY_BYTES,
  MAX_MERGED_NAME_BYTES,
  MAX_MERGED_VALUE_BYTES,
  MergedKind,
  MergedOp,
} from '../../protocol/machines/merged.ts';
import { writeValue } from '../../protocol/msgpack/msgpack.ts';
import { CommandFields } from '../bytes/command-fields.ts';
import { writeBool, writeNil, writeText } from '../bytes/msgpack-in-place.ts';
import type { ChangeTaker, MergedState } from './change-taker.ts';
import { CONTAINER_BYTES } from './merged-store.ts';
import { beginChange, ChangeOp, ChangeReader, endChange, writeKeyChange } from './record.ts';
import type { Replica } from './replicas.ts';
import type { Version } from './versions.ts';

const MAX_TOTAL = BigInt(Number.MAX_SAFE_INTEGER);

/**
 * Carries out the commands of clients. Each command becomes a change record, which is then applied like one from
 * another node.
 *
 * | command | answer |
 * |---|---|
 * | [add, counter, n?] | the new value, as far as this node knows · limit: it would leave ±(2^53 − 1) |
 * | [setAdd, set, member] | whether the member is new |
 * | [setRemove, set, member] | whether it was there |
 * | [mapPut, map, key, value] | nil |
 * | [mapDelete, map, key] | whether the key was there |
 */
export class LocalChanges {
  readonly #state: MergedState;
  readonly #taker: ChangeTaker;
  readonly #replica: () => Replica;
  readonly #maxBytes: number;
  readonly #fields = new CommandFields();
  readonly #name = Buffer.alloc(MAX_MERGED_NAME_BYTES);
  #nameEnd = 0;
  readonly #key = Buffer.alloc(MAX_MERGED_KEY_BYTES);
  #keyEnd = 0;
  /** Shows the last change. */
  readonly #reader = new ChangeReader();
  /**
   * Whether the last change is an addition that can still grow, because it exists only in `changes` and in the state
   * here.
   */
  #isOpen = false;
  /** The last key that `concede` examined. */
  #conceded: Uint8Array | undefined;

  /** `replica` returns the replica on whose behalf changes are made. */
  constructor(state: MergedState, taker: ChangeTaker, replica: () => Replica, maxBytes: number) {
    this.#state = state;
    this.#taker = taker;
    this.#replica = replica;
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
    const fields = this.#fields;
    const op = fields.begin(bytes, start, end);
    this.#nameEnd = fields.text('name', MAX_MERGED_NAME_BYTES, this.#name, 0);
    if (op === MergedOp.add) {
      const by = fields.has() ? fields.integer('number to add') : 1;
      return fields.end() ? this.#add(by, answer, changes) : refuse(answer, fields.problem);
    }
    const isMap = op === MergedOp.mapPut || op === MergedOp.mapDelete;
    const isPut = op === MergedOp.setAdd || op === MergedOp.mapPut;
    if (!isMap && op !== MergedOp.setAdd && op !== MergedOp.setRemove)
      return refuse(answer, fields.problem || 'Unknown command.');
    this.#keyEnd = fields.text(isMap ? 'key' : 'member', MAX_MERGED_KEY_BYTES, this.#key, 0);
    fields.valueStart = fields.valueEnd = 0;
    if (op === MergedOp.mapPut) fields.value('value', MAX_MERGED_VALUE_BYTES);
    if (!fields.end()) return refuse(answer, fields.problem);
    const { store } = this.#state;
    const kind = isMap ? MergedKind.map : MergedKind.set;
    store.select(kind, this.#name, 0, this.#nameEnd);
    const versions = store.versions(this.#key, 0, this.#keyEnd);
    const had = versions.length > 0;
    if (isPut) {
      const { valueStart, valueEnd } = fields;
      const replaced = versions.reduce((bytes, version) => bytes + version.end - version.start, 0);
      const more = had ? -replaced : this.#nameEnd + this.#keyEnd;
      if (this.#isFull(more + valueEnd - valueStart)) return full(answer);
      this.#change(kind, ChangeOp.put, changes, () => {
        writeKeyChange(changes, timeMs, this.#key, 0, this.#keyEnd, versions);
        changes.bytes(bytes, valueStart, valueEnd);
      });
    } else if (had) this.#remove(kind, versions, changes);
    if (op === MergedOp.mapPut) writeNil(answer);
    else writeBool(answer, isPut ? !had : had);
    return Status.ok;
  }

  /**
   * Removes map values that have lost to another value written at the same time, if this replica wrote them or their
   * replica has ended. Only the valid value is kept. Examines up to `limit` keys, and returns whether there are more.
   */
  concede(limit: number, changes: ByteWriter): boolean {
    const { store, seen } = this.#state;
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
      const lost = store.versions(this.#key, 0, this.#keyEnd).slice(1);
      const own = lost.filter(
        ({ replica }) => replica === this.#replica() || seen.replicas.isClosed(replica),
      );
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
      this.#change(MergedKind.counter, ChangeOp.add, changes, () => {
        changes.ensure(8);
        changes.view.setBigInt64(changes.position, BigInt(by), true);
        changes.position += 8;
      });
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
    this.#taker.take(this.#reader.read(changes.buffer, changes.view, at, changes.position));
  }

  #isFull(more: number): boolean {
    return more > 0 && this.#state.store.bytes + more > this.#maxBytes;
  }
}

function full(answer: ByteWriter): number {
  writeText(answer, 'There is too much merged data: remove some, or give the nodes more room for it.');
  return Status.limit;
}

function refuse(answer: ByteWriter, problem: string): number {
  writeText(answer, problem);
  return Status.badCommand;
}
