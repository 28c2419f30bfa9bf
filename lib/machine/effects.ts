import { ByteWriter, readU32 } from '../../protocol/byte-writer.ts';
import { crcOf } from '../../protocol/crc.ts';
import type { ChangeEffect } from '../../protocol/peer/peer-effects.ts';
import { mix, unorderedChecksum } from '../bytes/unordered-checksum.ts';

/** How much is remembered of the last entries. Nodes notice a difference within a second or two. */
const HISTORY_BYTES = 4 << 20;
/** An allowance for the objects of a remembered entry. */
const ENTRY_BYTES = 200;
/** Later writes of one change count in its digest, but their keys are not remembered. */
const MAX_NAMED_WRITES = 32;
/** Up to this many keys of one change are found faster in a list than in a map. */
const FEW_KEYS = 16;
const NO_NAME = 0;
/** A longer reason counts whole in the digest, but only its beginning is remembered. */
const MAX_NAMED_REASON_BYTES = 100;

/** What is remembered of an entry. */
export interface EntryEffects {
  readonly index: number;
  /** Covers the digests of its changes. */
  readonly digest: number;
  /** Whether this node, as the leader, has given its answers to the clients. */
  readonly isAnswered: boolean;
  readonly records: Uint8Array;
}

/**
 * Records what a user's code answers and writes, so that another replica, or later code, can be compared with it. Each
 * change (a command, or a `tick` that writes) gets a digest of 32 bits. Digests are stored and compared between
 * releases, so the way to compute them changes only with a level of the engine.
 *
 * A change's record:
 * ```
 * | digest u32 | name u32 | writes u32 | then for each write: | collection u32 | value's checksum u32 | keyBytes u32 | key … |
 * ```
 * The reason of a refusal is recorded as a write to the collection `NO_NAME`, with the reason as its key.
 */
export class Effects {
  /** The digests of the last entry's changes, as u32. */
  readonly digests: ByteWriter = new ByteWriter(1024);
  /** Covers those changes of the last entry that defined machines have made, and refusals with a reason; 0 if there are none. */
  definedDigest = 0;
  /** Index of the last entry with a change. */
  changedIndex = 0;
  /** See `UNORDERED_DIGESTS_LEVEL`. */
  ignoresOrder = false;
  /** Index of the last entry with a change whose answer this node has given to a client. */
  answeredIndex = 0;
  /** If set, it is called at the end of each change, with the change's place in the entry. It may throw. */
  check: ((place: number, digest: number, describe: () => ChangeEffect) => void) | null = null;

  readonly #names: string[] = [''];
  readonly #records = new ByteWriter(1024);
  #history: EntryEffects[] = [];
  #historyBytes = 0;
  #index = 0;
  #entryDigest = 0;
  #maxNamedWrites = MAX_NAMED_WRITES;
  #onEntry: ((entry: EntryEffects) => void) | null = null;

  // The change that is running.
  #start = 0;
  #name = NO_NAME;
  #hasReason = false;
  #writes = 0;
  #sum = 0;
  /** The hashes of its keys, each followed by the term that its last write has added to `#sum`. */
  readonly #few = new Int32Array(2 * FEW_KEYS);
  #fewEnd = 0;
  readonly #many = new Map<number, number>();

  /** The last entries, oldest first. */
  get history(): readonly EntryEffects[] {
    return this.#history;
  }

  /** For a simulation: calls `onEntry` at the end of each entry, and remembers the keys of all writes. */
  watch(onEntry: (entry: EntryEffects) => void): void {
    this.#onEntry = onEntry;
    this.#maxNamedWrites = Infinity;
  }

  /** Returns a number that stands for the name of a command or a collection in this process. */
  intern(name: string): number {
    return this.#names.push(name) - 1;
  }

  beginEntry(index: number): void {
    this.#index = index;
    this.#entryDigest = 0;
    this.definedDigest = 0;
    this.digests.clear();
    this.#records.clear();
  }

  /** Remembers the entry, and forgets old ones. */
  endEntry(isAnswered: boolean): void {
    const records = new Uint8Array(this.#records.buffer.subarray(0, this.#records.position));
    this.#history.push({ index: this.#index, digest: this.#entryDigest >>> 0, isAnswered, records });
    this.#onEntry?.(this.#history.at(-1)!);
    if (isAnswered && records.length > 0) this.answeredIndex = this.#index;
    this.#historyBytes += ENTRY_BYTES + records.length;
    if (this.#historyBytes <= HISTORY_BYTES) return;
    // Drop a quarter at a time, so that the list is seldom copied.
    let dropped = 0;
    while (this.#historyBytes > 0.75 * HISTORY_BYTES && dropped < this.#history.length - 1)
      this.#historyBytes -= ENTRY_BYTES + this.#history[dropped++]!.records.length;
    this.#history = this.#history.slice(dropped);
  }

  /** Called after an entry was replayed whose answers an earlier process had given. */
  noteAnswered(): void {
    this.#history.push({ ...this.#history.pop()!, isAnswered: true });
    if (this.changedIndex === this.#index) this.answeredIndex = this.#index;
  }

  /** Remembers an entry that the snapshot covers, of which an earlier process has recorded the `digests`. */
  recall(index: number, digests: Uint8Array, isAnswered: boolean): void {
    this.beginEntry(index);
    for (let at = 0; at < digests.length; at += 4) {
      const digest = readU32(digests, at);
      this.#records.u32(digest).u32(NO_NAME).u32(0);
      this.#entryDigest = mix(this.#entryDigest, digest);
    }
    this.endEntry(isAnswered);
  }

  /** Returns the checksum of a value for `write`. */
  checksumOf(bytes: Uint8Array, start: number, end: number): number {
    return this.ignoresOrder ? unorderedChecksum(bytes, start, end) : crcOf(bytes, start, end);
  }

  /** Called when a snapshot has replaced the state. */
  forget(): void {
    this.#history = [];
    this.#historyBytes = 0;
    this.answeredIndex = 0;
  }

  beginChange(): void {
    this.#start = this.#records.position;
    this.#name = NO_NAME;
    this.#hasReason = false;
    this.undo();
  }

  /** Says which command of a defined machine runs. */
  name(interned: number): void {
    this.#name = interned;
  }

  /**
   * Notes that a key was set or deleted. Only the last write to each key counts, and their order does not, so that code
   * can be rearranged.
   *
   * @param seed a checksum of the collection's name
   * @param value a checksum of the value; 0 for a deletion
   */
  write(collection: number, seed: number, key: Uint8Array, keyBytes: number, value: number): void {
    const keyHash = crcOf(key, 0, keyBytes, seed) | 0;
    const term = mix(mix(0, keyHash), value);
    this.#sum = (this.#sum + term - this.#replace(keyHash, term)) | 0;
    if (this.#writes++ < this.#maxNamedWrites)
      this.#records.u32(collection).u32(value).u32(keyBytes).bytes(key, 0, keyBytes);
  }

  /** Notes the reason with which the command is refused. Unlike the message, it is a code on which callers act. */
  refuse(reason: Uint8Array): void {
    this.#hasReason = true;
    const named = Math.min(reason.length, MAX_NAMED_REASON_BYTES);
    this.write(NO_NAME, 0, reason, named, crcOf(reason, 0, reason.length));
  }

  /** Forgets the writes of this change, because they were rolled back. */
  undo(): void {
    const records = this.#records;
    records.position = this.#start;
    records.ensure(12);
    records.position += 12;
    this.#writes = this.#sum = this.#fewEnd = 0;
    if (this.#many.size > 0) this.#many.clear();
  }

  /** The number of writes of the change that is running. */
  get writes(): number {
    return this.#writes;
  }

  /** Returns a function that forgets the writes from now on, and keeps those that other parts have made in this change. */
  savepoint(): () => void {
    const [position, writes, sum, fewEnd] = [this.#records.position, this.#writes, this.#sum, this.#fewEnd];
    const [few, many] = [this.#few.slice(0, fewEnd), [...this.#many]];
    return () => {
      [this.#records.position, this.#writes, this.#sum, this.#fewEnd] = [position, writes, sum, fewEnd];
      this.#few.set(few);
      this.#many.clear();
      for (const [keyHash, term] of many) this.#many.set(keyHash, term);
    };
  }

  /** Ends a command. `answer` is a checksum of its status and its answer. */
  endCommand(answer: number, isOk: boolean): void {
    const digest = mix(this.#sum, answer) >>> 0;
    const records = this.#records;
    const start = this.#start;
    records.patchU32(start, digest);
    records.patchU32(start + 4, this.#name);
    records.patchU32(start + 8, Math.min(this.#writes, this.#maxNamedWrites));
    this.check?.(this.digests.position / 4, digest, () => this.#read(records.buffer, start).change);
    this.digests.u32(digest);
    this.changedIndex = this.#index;
    this.#entryDigest = mix(this.#entryDigest, digest);
    // Failed commands are left out unless they have a reason: a replica that lacks the part or the command
    // refuses it without a name, and must still get the same digest.
    if ((isOk && this.#name !== NO_NAME) || this.#hasReason)
      this.definedDigest = mix(this.definedDigest, digest);
  }

  endTick(): void {
    if (this.#writes > 0) this.endCommand(0, true);
    else this.#records.position = this.#start;
  }

  /** Returns the changes of a remembered entry. */
  changesOf({ records }: EntryEffects): ChangeEffect[] {
    const changes: ChangeEffect[] = [];
    for (let at = 0; at < records.length;) {
      const { change, end } = this.#read(records, at);
      changes.push(change);
      at = end;
    }
    return changes;
  }

  #read(records: Uint8Array, start: number): { change: ChangeEffect; end: number } {
    const writes = new Map<string, number>();
    let at = start + 12;
    for (let left = readU32(records, start + 8); left > 0; left--) {
      const end = at + 12 + readU32(records, at + 8);
      const key = JSON.stringify(Buffer.from(records.subarray(at + 12, end)).toString());
      const collection = readU32(records, at);
      const what =
        collection === NO_NAME
          ? `its refusal with the reason ${key}`
          : `key ${key} of "${this.#names[collection]}"`;
      writes.set(what, readU32(records, at + 4));
      at = end;
    }
    const name = this.#names[readU32(records, start + 4)]!;
    return { change: { digest: readU32(records, start), name, writes: [...writes] }, end: at };
  }

  /** Stores the term of a key, and returns the one that it had; 0 if it had none. */
  #replace(keyHash: number, term: number): number {
    const few = this.#few;
    let at = 0;
    while (at < this.#fewEnd && few[at] !== keyHash) at += 2;
    if (at === few.length) {
      const before = this.#many.get(keyHash) ?? 0;
      this.#many.set(keyHash, term);
      return before;
    }
    const before = at < this.#fewEnd ? few[at + 1]! : 0;
    if (at === this.#fewEnd) this.#fewEnd += 2;
    few[at] = keyHash;
    few[at + 1] = term;
    return before;
  }
}

/** Names a change in a sentence. `place` counts from 0. */
export function nameOfChange(change: ChangeEffect | undefined, place: number, index: number): string {
  const where = `change ${place + 1} of entry ${index}`;
  return change === undefined || change.name === '' ? where : `${change.name} (${where})`;
}

/** Says in which change and key two replicas first differ, given their changes of entry `index`; null if in none. */
export function firstDifference(
  own: readonly ChangeEffect[],
  others: readonly ChangeEffect[],
  index: number,
): string | null {
  for (let place = 0; place < Math.max(own.length, others.length); place++) {
    const [one, other] = [own[place], others[place]];
    if (one?.digest === other?.digest) continue;
    const [writes, otherWrites] = [new Map(one?.writes), new Map(other?.writes)];
    const key = [...writes.keys(), ...otherWrites.keys()].find(
      (key) => writes.get(key) !== otherWrites.get(key),
    );
    const isCut = Math.max(writes.size, otherWrites.size) === MAX_NAMED_WRITES;
    const what = key ?? (isCut ? `its answer, or a key after the first ${MAX_NAMED_WRITES}` : 'its answer');
    return `${nameOfChange(one?.name ? one : other, place, index)} differs in ${what}`;
  }
  return null;
}
