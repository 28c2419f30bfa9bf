import { NameHash } from '../../../machine/shared/name-hash.ts';
import { LastView } from '../../../bytes/short-copy.ts';
import type { NameBytes } from './stack-names.ts';
import type { SlabStack } from './slab-stack.ts';
import { MAX_STACK_NAME_BYTES } from '../operations.ts';

/**
 * Finds stacks by the bytes of their names. It is a separate hash table, because a `Map` would require a string to be
 * created from the name in every command. Names are only compared as bytes, so `__proto__` is a name like any other.
 *
 * All code here that is complicated for the sake of speed is behind these methods. A `Map` of strings could replace it,
 * with `fetch` returning false. docs/internals/optimizations.md has the figures.
 */
export class StackIndex {
  /** @internal Depends on everything that `fetch` reads, so that the reads are not optimised away. */
  seen = 0;
  readonly #names: NameBytes;
  readonly #slots = new StackSlots();
  /** The last stack that was found. Most clients use the same stack for a while. */
  #last: SlabStack | undefined;
  /** Whether a stack other than the previous one has been found since the last call of `fetch`. */
  #wanders = false;
  /**
   * The stacks that `fetch` found, in the order of their commands, and the index of the next one expected. V8 would take
   * an array without `null` for one of numbers, and discard the code that uses it at the first batch.
   */
  readonly #fetched: (SlabStack | null)[] = [null];
  #nextFetched = 0;
  #fetchedEnd = 0;
  #wanted = new Int32Array(0);
  /**
   * Different on each node. The replicated state does not depend on it, because the table is never iterated in slot
   * order.
   */
  readonly #hash = new NameHash(MAX_STACK_NAME_BYTES);
  readonly #asked = new LastView();

  /** @param names contains the names of all stacks that will be added */
  constructor(names: NameBytes) {
    this.#names = names;
  }

  /** Returns the stack named by `bytes[start, end)`. */
  find(bytes: Uint8Array, start: number, end: number): SlabStack | undefined {
    const source = this.#asked.of(bytes);
    if (this.#nextFetched < this.#fetchedEnd) {
      const next = this.#fetched[this.#nextFetched]!;
      if (this.#isNamed(next, source, start, end)) {
        this.#nextFetched++;
        if (next !== this.#last) this.#wanders = true;
        this.#last = next;
        return next;
      }
    }
    const last = this.#last;
    if (last !== undefined && this.#isNamed(last, source, start, end)) return last;
    this.#wanders = true;
    const hash = this.#hash.of(source, start, end);
    const { hashes, stacks } = this.#slots.tableOf(hash);
    const mask = stacks.length - 1;
    for (let slot = hash & mask; ; slot = (slot + 1) & mask) {
      const stack = stacks[slot];
      if (stack === undefined) return undefined;
      if (hashes[slot] === hash && this.#isNamed(stack, source, start, end)) {
        this.#last = stack;
        return stack;
      }
    }
  }

  /**
   * Brings the data for the next commands into the processor's caches: `count` commands, which begin at `starts` in
   * `bytes`. Each command reads a few places in memory, and each place is known only after the previous one has been
   * read. With ten thousand stacks, none of them is in the caches. This function makes one pass over all commands for
   * each of these steps, so the processor can fetch many places at a time. Returns false if all commands since the last
   * call used the same stack, because then prefetching is of no use.
   */
  fetch(bytes: Uint8Array, starts: Int32Array, count: number): boolean {
    this.#forgetFetched();
    if (!this.#wanders) return false;
    this.#wanders = false;
    if (this.#wanted.length < count) this.#wanted = new Int32Array(count);
    const wanted = this.#wanted;
    const source = this.#asked.of(bytes);
    const limit = bytes.length;
    for (let i = 0; i < count; i++) wanted[i] = this.#hashOfShortName(source, starts[i]!, limit);
    const fetched = this.#fetched;
    let end = 0;
    for (let i = 0; i < count; i++) {
      const stack = this.#byHash(wanted[i]!);
      if (stack !== undefined) fetched[end++] = stack;
    }
    let seen = 0;
    for (let i = 0; i < end; i++) seen ^= this.#names.byteAt(fetched[i]!.nameAt);
    for (let i = 0; i < end; i++) seen ^= fetched[i]!.touchEnd();
    this.seen = seen;
    this.#fetchedEnd = end;
    return true;
  }

  /** Returns the hash for a stack of this name. */
  hashOf(source: Uint8Array, start: number, end: number): number {
    return this.#hash.of(this.#asked.of(source), start, end);
  }

  /** Adds a stack. Its name must be new. */
  add(stack: SlabStack): void {
    this.#slots.add(stack);
    this.#last = stack;
  }

  /** Removes a stack. It must be in the table. */
  remove(stack: SlabStack): void {
    this.#slots.remove(stack);
    if (this.#last === stack) this.#last = undefined;
    this.#forgetFetched();
  }

  #forgetFetched(): void {
    this.#fetched.fill(null, 0, this.#fetchedEnd);
    this.#nextFetched = this.#fetchedEnd = 0;
  }

  /**
   * Returns the hash of the name in the command at `at`, if the command has the usual short form; otherwise any number.
   * `limit` is the source's length, because asking a view for it is a function call.
   */
  #hashOfShortName(source: DataView, at: number, limit: number): number {
    const start = at + 3;
    if (start > limit) return 0;
    const tag = source.getUint8(at + 2);
    const end = start + (tag & 0x1f);
    return (tag & 0xe0) === 0xa0 && end <= limit ? this.#hash.of(source, start, end) : 0;
  }

  /** Returns the first stack whose name has this hash. */
  #byHash(hash: number): SlabStack | undefined {
    const { hashes, stacks } = this.#slots.tableOf(hash);
    const mask = stacks.length - 1;
    let slot = hash & mask;
    while (stacks[slot] !== undefined && hashes[slot] !== hash) slot = (slot + 1) & mask;
    return stacks[slot];
  }

  #isNamed(stack: SlabStack, source: DataView, start: number, end: number): boolean {
    const length = end - start;
    return stack.nameBytes === length && this.#names.is(stack.nameAt, length, source, start);
  }
}

const INITIAL_SLOTS = 64;
/** A table that outgrows this size is split. Splitting a table of this size takes less than a millisecond. */
const SLOT_BITS = 12;
const MAX_SLOTS: number = 1 << SLOT_BITS;

/**
 * A hash table with open addressing and linear probing: a stack is between the slot of its hash and the next empty
 * slot.
 */
class Slots {
  readonly hashes: Int32Array;
  readonly stacks: (SlabStack | undefined)[];
  /** Number of hash bits that all stacks in this table have in common, after the bits that select the slot. */
  readonly sharedBits: number;
  count = 0;

  constructor(slots: number, sharedBits: number) {
    this.hashes = new Int32Array(slots);
    this.stacks = new Array<SlabStack | undefined>(slots).fill(undefined);
    this.sharedBits = sharedBits;
  }

  add(hash: number, stack: SlabStack): void {
    const { hashes, stacks } = this;
    const mask = stacks.length - 1;
    let slot = hash & mask;
    while (stacks[slot] !== undefined) slot = (slot + 1) & mask;
    stacks[slot] = stack;
    hashes[slot] = hash;
    this.count++;
  }

  /** Removes a stack. Later members of the run are moved into the gap, so there are no tombstones. */
  remove(stack: SlabStack): void {
    const { hashes, stacks } = this;
    const mask = stacks.length - 1;
    let gap = stack.hash & mask;
    while (stacks[gap] !== stack) gap = (gap + 1) & mask;
    for (let slot = (gap + 1) & mask; stacks[slot] !== undefined; slot = (slot + 1) & mask) {
      const home = hashes[slot]! & mask;
      // A stack may move unless its home slot is between the gap and its present slot.
      if (((slot - home) & mask) >= ((slot - gap) & mask)) {
        stacks[gap] = stacks[slot];
        hashes[gap] = hashes[slot]!;
        gap = slot;
      }
    }
    stacks[gap] = undefined;
    this.count--;
  }
}

/**
 * All stacks, by the hashes of their names. There may be a million of them, and no single command may have to move them
 * all. So they are stored in many small tables, and a table that is half full is split by one more bit of the hashes.
 */
class StackSlots {
  /**
   * Tables, indexed by the hash bits after those that select the slot. A table whose stacks share fewer of these bits
   * is listed several times.
   */
  #tables: Slots[] = [new Slots(INITIAL_SLOTS, 0)];

  /** Returns the table for stacks whose names have this hash. */
  tableOf(hash: number): Slots {
    const tables = this.#tables;
    return tables[(hash >>> SLOT_BITS) & (tables.length - 1)]!;
  }

  add(stack: SlabStack): void {
    const { hash } = stack;
    const table = this.tableOf(hash);
    if (table.count * 2 >= table.stacks.length) this.#makeRoom(table, hash);
    this.tableOf(hash).add(hash, stack);
  }

  remove(stack: SlabStack): void {
    this.tableOf(stack.hash).remove(stack);
  }

  /** Enlarges or splits `full`. `hash`: the hash of any stack that belongs in this table. */
  #makeRoom(full: Slots, hash: number): void {
    const { length } = full.stacks;
    if (length < MAX_SLOTS) this.#tables = [new Slots(length * 2, 0)];
    else {
      const bit = 1 << full.sharedBits;
      if (bit === this.#tables.length) this.#tables = [...this.#tables, ...this.#tables];
      const tables = this.#tables;
      const halves = [new Slots(length, full.sharedBits + 1), new Slots(length, full.sharedBits + 1)];
      for (let i = (hash >>> SLOT_BITS) & (bit - 1); i < tables.length; i += bit)
        tables[i] = halves[(i & bit) === 0 ? 0 : 1]!;
    }
    for (let slot = 0; slot < length; slot++) {
      const stack = full.stacks[slot];
      if (stack !== undefined) this.tableOf(full.hashes[slot]!).add(full.hashes[slot]!, stack);
    }
  }
}
