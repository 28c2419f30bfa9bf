import { CommandReader, type ReaderLevel, type Slot } from '../../../bytes/command-reader.ts';
import {
  arrayLength,
  headerBytes,
  msgpackEnd,
  opOf,
  readUint,
  strLength,
} from '../../../bytes/msgpack-in-place.ts';
import { MAX_LOCK_NAME_BYTES } from '../../locks/operations.ts';
import { MapOp, Maps, MAX_TRANSACTION_STEPS, TOO_MANY_STEPS, TRANSACTION_STEPS } from '../operations.ts';
import { canBeDurable, hasDurableMark } from './durable-mark.ts';
import { EntryKey, TIME_BYTES, ZERO_IN_NAME } from './entry-key.ts';

const NO_CONDITION = 'A condition is [map, key, revision].';
const NO_CHANGE = 'A change is [map, key, value, ttlMs], or [map, key] to delete.';
/** The number of elements from which a command has the field `ifLock`. */
const ELEMENTS_WITH_LOCK: ReadonlyMap<number, number> = new Map(
  [Maps.put, Maps.delete, Maps.transact].map(({ op, sends }) => [
    op!,
    2 + sends.findIndex(({ name }) => name === 'ifLock'),
  ]),
);

type ReadArray = ReturnType<CommandReader['arrayOf']>;

/** The command or query of the maps that was read last, and its key. It knows nothing of the entries. */
export class MapCommand {
  readonly key: EntryKey = new EntryKey();
  readonly reader: CommandReader;
  readonly #name: Slot;
  readonly keyInMap: Slot;
  readonly prefix: Slot;
  readonly value: Slot;
  readonly ifRevision: Slot;
  readonly unexpired: Slot;
  readonly ttl: Slot;
  readonly ifLock: Slot;
  readonly keepTtl: Slot;
  readonly kept: Slot;
  readonly after: Slot;
  readonly position: Slot;
  readonly conditions: Slot;
  readonly steps: Slot;
  /** These read a step of a transaction into the slots of a put or a deletion. */
  readonly #readCondition: ReadArray;
  readonly #readPut: ReadArray;
  readonly #readDeletion: ReadArray;

  constructor(level: ReaderLevel) {
    this.reader = new CommandReader(Maps, level);
    this.#name = this.reader.slot('name').copyTo(this.key.bytes, TIME_BYTES);
    this.keyInMap = this.reader.slot('key').copyTo(this.key.bytes, this.#name);
    this.prefix = this.reader.slot('prefix').copyTo(this.key.bytes, this.#name);
    this.value = this.reader.slot('value');
    this.ifRevision = this.reader.slot('ifRevision');
    this.unexpired = this.reader.slot('unexpired');
    this.ttl = this.reader.slot('ttlMs');
    this.ifLock = this.reader.slot('ifLock');
    this.keepTtl = this.reader.slot('keepTtl');
    this.kept = this.reader.slot('kept');
    this.after = this.reader.slot('after');
    this.position = this.reader.slot('position');
    this.conditions = this.reader.slot('conditions');
    this.steps = this.reader.slot('changes');
    this.#readCondition = this.reader.arrayOf(TRANSACTION_STEPS.condition);
    this.#readPut = this.reader.arrayOf(TRANSACTION_STEPS.put);
    this.#readDeletion = this.reader.arrayOf(TRANSACTION_STEPS.deletion);
  }

  /** Completes `key` with the key or prefix that was read. Returns false if the name of the map is not valid. */
  completeKey({ end }: Slot): boolean {
    return this.key.complete(this.#name.end, end);
  }

  /** Checks a transaction. Returns the size of the keys and values that it puts; −1 if it is not valid. */
  putBytes(bytes: Uint8Array): number {
    const counts = [this.conditions, this.steps].map(({ start, end }) => arrayLength(bytes, start, end));
    if (Math.min(...counts) < 0) return this.reader.fail('The conditions and the changes must be arrays.');
    if (counts[0]! + counts[1]! > MAX_TRANSACTION_STEPS) return this.reader.fail(TOO_MANY_STEPS);
    let putBytes = 0;
    const isValid =
      this.eachStep(bytes, this.conditions, () => true) &&
      this.eachStep(bytes, this.steps, (isPut) => (putBytes += isPut ? this.entryBytes() : 0));
    return isValid ? putBytes : -1;
  }

  /** Reads the conditions or changes one by one. Returns false as soon as one is not valid, or `visit` returns false. */
  eachStep(bytes: Uint8Array, steps: Slot, visit: (isPut: boolean) => unknown): boolean {
    const { start, end } = steps;
    const { condition, deletion, put } = TRANSACTION_STEPS;
    for (let at = start + headerBytes(bytes[start]!); at < end;) {
      const count = arrayLength(bytes, at, end);
      const isPut = steps === this.steps && count > deletion.length;
      if (steps === this.conditions)
        at =
          count === condition.length ? this.#readCondition(bytes, at, end) : this.reader.fail(NO_CONDITION);
      else if (count < deletion.length || count > put.length) at = this.reader.fail(NO_CHANGE);
      else at = (isPut ? this.#readPut : this.#readDeletion)(bytes, at, end);
      if (at >= 0 && !this.completeKey(this.keyInMap)) at = this.reader.fail(ZERO_IN_NAME);
      if (at < 0 || visit(isPut) === false) return false;
    }
    return true;
  }

  /** Like `namesLock`, for the command that was read. In a put with a later field, nil only fills the place of the lock. */
  namesLock(bytes: Uint8Array, start: number, end: number): boolean {
    if (!namesLock(bytes, start, end)) return false;
    return (
      this.ifLock.isGiven ||
      opOf(bytes, start, end) !== MapOp.put ||
      !(this.keepTtl.isGiven || this.kept.isGiven)
    );
  }

  /** Whether the put or deletion that was read concerns an entry that may be evicted. */
  isCached(bytes: Uint8Array, isPut: boolean): boolean {
    const { key, value } = this;
    return key.isInCache && !(isPut && canBeDurable(key) && hasDurableMark(bytes, value.start, value.end));
  }

  /** Returns the sentences of `IS_DISPOSABLE` for the key that was read. */
  whyCacheWrite(): string {
    const prefix = this.key.cachePrefix;
    const ofKeyv =
      prefix === 'keyv:'
        ? 'If a Keyv store is not a cache, give KeyvCordwood the option { cache: false }. '
        : '';
    return (
      `The map counts as a cache because its name begins with "${prefix}", so use another name for other data. ` +
      `${ofKeyv}The option maxBytes limits the size of a cache`
    );
  }

  /** Returns the size of the key and the value that were read. */
  entryBytes(): number {
    return this.key.end + this.value.end - this.value.start;
  }
}

/** Whether a put, a deletion or a transaction has the field `ifLock`, even if it is nil. */
export function namesLock(bytes: Uint8Array, start: number, end: number): boolean {
  return arrayLength(bytes, start, end) >= (ELEMENTS_WITH_LOCK.get(opOf(bytes, start, end)) ?? Infinity);
}

/** Reads `[name, token]`, with the name as a range of `bytes`; null if it is something else. */
export function readLock(
  bytes: Uint8Array,
  { start: at, end }: Slot,
): { start: number; end: number; token: number } | null {
  if (arrayLength(bytes, at, end) !== 2) return null;
  const nameAt = at + headerBytes(bytes[at]!);
  const length = strLength(bytes, nameAt, end);
  const nameEnd = msgpackEnd(bytes, nameAt, end, 0);
  const token = length >= 1 && length <= MAX_LOCK_NAME_BYTES ? readUint(bytes, nameEnd, end) : 0;
  return token < 1 ? null : { start: nameEnd - length, end: nameEnd, token };
}
