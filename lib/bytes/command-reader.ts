import { isUtf8 } from 'node:buffer';
import { type ByteWriter, viewOf } from '../../protocol/byte-writer.ts';
import { Limits, Status } from '../../protocol/constants.ts';
import type { Field } from '../../protocol/operations/fields.ts';
import type { Operation, Operations } from '../../protocol/operations/operation.ts';
import {
  arrayLength,
  DEFAULT_LIST_LENGTH,
  headerBytes,
  isOneByte,
  msgpackEnd,
  opOf,
  readInteger,
  strLength,
  writeText,
} from './msgpack-in-place.ts';
import { LastView } from './short-copy.ts';

const NOTHING = Buffer.alloc(0);
const [NIL, FALSE, TRUE] = [0xc0, 0xc2, 0xc3];
/** The highest bits of four bytes. Those of ASCII characters are 0. */
const NOT_ASCII = 0x80808080;
export const TOO_MANY_FIELDS = 'The command has too many fields.';
const NO_CASE = 'The operation is declared in its table, but the machine has no case for it.';

/** Holds one field of the command that was read last. Fields with the same name share a slot. */
export class Slot {
  isGiven = false;
  /** A number, 0 or 1 for a flag, or the number of values. If the field is not given: its fallback, or 0. */
  number = 0;
  /** A text is copied to `bytes[start, end)`. Values and structures are ranges of the command itself. */
  bytes: Buffer = NOTHING;
  view: DataView = viewOf(NOTHING);
  start = 0;
  end = 0;
  /** If set, the text is copied to one byte after the end of that slot's text. */
  follows: Slot | null = null;

  /** A view of the text. */
  get text(): Buffer {
    return this.bytes.subarray(this.start, this.end);
  }

  /** Lets texts be copied straight into a key, at an offset or after the text of another slot. */
  copyTo(bytes: Buffer, place: number | Slot): this {
    this.bytes = bytes;
    this.view = viewOf(bytes);
    if (typeof place === 'number') this.start = place;
    else this.follows = place;
    return this;
  }
}

const [TEXT, NUMBER, FLAG, VALUE, VALUES, STRUCTURE] = [0, 1, 2, 3, 4, 5];
/** A structure may have values a few levels down, whose own depth the part checks. */
const MAX_STRUCTURE_DEPTH = Limits.maxValueDepth + 2;

/** A field, prepared for reading. All steps have the same members, so that V8 sees one shape. */
interface Step {
  readonly kind: number;
  /** The message for a field that is not valid. */
  readonly problem: string;
  readonly min: number;
  readonly max: number;
  readonly isOptional: boolean;
  readonly fallback: number;
  readonly slot: Slot;
}

interface Plan {
  readonly isWrite: boolean;
  readonly makesRoom: boolean;
  /** The level that a command needs, by the number of its fields. */
  readonly levels: readonly number[];
  /** The last of `levels`. */
  readonly newest: number;
  readonly steps: readonly Step[];
}

/** What a reader needs of its machine's `Level`. */
export interface ReaderLevel {
  readonly newest: number;
  readonly accepted: number;
}

const ANY_LEVEL: ReaderLevel = { newest: Infinity, accepted: Infinity };

/**
 * Reads the commands and queries of a table in place, and checks them against it. One instance serves all commands of a
 * machine.
 *
 * @example
 * readonly #reader = new CommandReader(Counters, this.level);
 * readonly #by = this.#reader.slot('by');
 * …
 * switch (this.#reader.command(bytes, start, end)) {
 *   case CounterOp.add: return this.#add(this.#by.number, out);
 *   default: return this.#reader.refuse(out);
 * }
 */
export class CommandReader {
  /** Why the last command is not valid. A valid one reaches `refuse` only if the machine has no case for it. */
  #problem = NO_CASE;
  readonly #sources = new LastView();
  readonly #slots = new Map<string, Slot>();
  readonly #operations = new Map<number, Operation>();
  /** By the number of the operation. Made at their first use, because each namespace has readers of its own. */
  readonly #plans: (Plan | undefined)[] = Array.from({ length: 128 });
  /** The slots of these steps, from `#omittedFrom` on, are still marked as left out by the last command. */
  #omittedSteps: readonly Step[] | null = null;
  #omittedFrom = 0;
  readonly #level: ReaderLevel;

  /**
   * With a `level`, refuses newer operations and fields with the same messages as a release that lacks them.
   */
  constructor(operations: Operations<string>, level: ReaderLevel = ANY_LEVEL) {
    this.#level = level;
    for (const operation of Object.values(operations)) {
      const { op, name, right, sends } = operation;
      if (op === undefined || this.#operations.has(op)) continue;
      this.#operations.set(op, operation);
      for (const field of sends) this.#addSlot(field);
      const newest = levelsOf(operation).at(-1)!;
      if (right === 'write' && newest > level.newest)
        throw new RangeError(`${name} needs level ${newest}, but its part has only level ${level.newest}`);
    }
  }

  /** Returns the slot of the fields with this name. */
  slot(name: string): Slot {
    const slot = this.#slots.get(name);
    if (slot === undefined) throw new RangeError(`no operation has the field ${name}`);
    return slot;
  }

  /** Reads a command into the slots, and returns its operation; −1 if it is not valid. */
  command(bytes: Uint8Array, start: number, end: number): number {
    return this.#read(bytes, start, end, true);
  }

  /** The same for a query. */
  query(bytes: Uint8Array, start: number, end: number): number {
    return this.#read(bytes, start, end, false);
  }

  /**
   * Returns a function that reads an array of these fields within a structure into their slots. It returns where the
   * array ends; −1 if it is not valid.
   */
  arrayOf(fields: readonly Field[]): (bytes: Uint8Array, at: number, end: number) => number {
    for (const field of fields) this.#addSlot(field);
    const steps = fields.map((field) => this.#stepOf(field));
    return (bytes, at, end) => {
      const given = arrayLength(bytes, at, end);
      if (given < 0) return this.fail(`Expected an array [${fields.map(({ name }) => name).join(', ')}].`);
      return this.#readFields(steps, given, bytes, at + headerBytes(bytes[at]!), end);
    };
  }

  /**
   * Refuses an invalid command, with the reader's reason or with one that the machine has found. This is also the
   * `default` of every `switch` over operations, so that a new operation is never mistaken for another.
   */
  refuse(out: ByteWriter, problem: string = this.#problem): number {
    writeText(out, problem);
    this.#problem = NO_CASE;
    return Status.badCommand;
  }

  /** Keeps the reason for `refuse`, and returns −1. */
  fail(problem: string): number {
    this.#problem = problem;
    return -1;
  }

  /** See `StateMachine.makesRoom`. */
  makesRoom(bytes: Uint8Array, start: number, end: number): boolean {
    return this.#planOf(opOf(bytes, start, end))?.makesRoom === true;
  }

  /** See `LeveledMachine.levelOf`. */
  levelOf(bytes: Uint8Array, start: number, end: number): number {
    const plan = this.#planOf(opOf(bytes, start, end));
    if (plan === undefined || plan.newest === 1) return 1;
    return plan.levels[arrayLength(bytes, start, end) - 1] ?? plan.newest;
  }

  #read(bytes: Uint8Array, start: number, end: number, isWrite: boolean): number {
    const op = opOf(bytes, start, end);
    if (op < 0) return this.fail('A command is an array [op, …].');
    const plan = this.#planOf(op);
    if (plan === undefined) return this.fail('Unknown operation.');
    if (isWrite && plan.newest > 1 && plan.newest > this.#level.accepted) {
      const { accepted } = this.#level;
      if (plan.levels[0]! > accepted) return this.fail('Unknown operation.');
      if (plan.isWrite && this.levelOf(bytes, start, end) > accepted) return this.fail(TOO_MANY_FIELDS);
    }
    if (plan.isWrite !== isWrite)
      return this.fail(isWrite ? 'A query, not a command.' : 'A command, not a query.');
    const first = bytes[start]!;
    const isShort = first < 0xa0 && bytes[start + 1] === op;
    const given = (isShort ? first & 0x0f : arrayLength(bytes, start, end)) - 1;
    const fieldsAt = isShort ? start + 2 : msgpackEnd(bytes, start + headerBytes(first), end, 0);
    const at = this.#readFields(plan.steps, given, bytes, fieldsAt, end);
    if (at === end) return op;
    return at < 0 ? at : this.fail('Unexpected bytes after the command.');
  }

  /** Returns where the `given` fields end; −1 if they are not valid. */
  #readFields(steps: readonly Step[], given: number, bytes: Uint8Array, at: number, end: number): number {
    if (given > steps.length) return this.fail(TOO_MANY_FIELDS);
    // Consecutive commands often have the same form, so their omitted fields are not marked again. A plain
    // job push omits eight.
    const isAsBefore = steps === this.#omittedSteps && given === this.#omittedFrom;
    if (!isAsBefore) this.#omittedSteps = null;
    const source = this.#sources.of(bytes);
    for (let i = 0; i < given; i++) {
      const step = steps[i]!;
      const { slot, kind } = step;
      if (slot.follows !== null) slot.start = slot.follows.end + 1;
      if (at >= end) return this.fail(step.problem);
      if (step.isOptional && bytes[at] === NIL) {
        omit(step);
        at++;
        continue;
      }
      slot.isGiven = true;
      if (kind === TEXT) at = copyText(step, bytes, source, at, end);
      else if (kind === VALUE) at = readValue(step, bytes, at, end, Limits.maxValueDepth);
      else at = kind === VALUES ? readValues(step, bytes, at, end) : readOther(step, bytes, at, end);
      if (at < 0) return this.fail(step.problem);
    }
    return isAsBefore || this.#omitFrom(steps, given) ? at : -1;
  }

  /** Marks the last fields as left out. Returns false if one of them is needed. */
  #omitFrom(steps: readonly Step[], given: number): boolean {
    let staysOmitted = true;
    for (let i = given; i < steps.length; i++) {
      const step = steps[i]!;
      const { slot } = step;
      if (!step.isOptional) {
        this.fail(step.problem);
        return false;
      }
      if (slot.follows !== null) {
        // This slot's position depends on the preceding text, so it must be set again for the next command.
        slot.start = slot.follows.end + 1;
        staysOmitted = false;
      }
      omit(step);
    }
    if (staysOmitted) this.#omittedSteps = steps;
    this.#omittedFrom = given;
    return true;
  }

  #planOf(op: number): Plan | undefined {
    return this.#plans[op] ?? this.#makePlan(op);
  }

  #makePlan(op: number): Plan | undefined {
    const operation = this.#operations.get(op);
    if (operation === undefined) return undefined;
    const { right, makesRoom = false, sends } = operation;
    const levels = levelsOf(operation);
    const steps = sends.map((field) => this.#stepOf(field));
    return (this.#plans[op] = {
      isWrite: right === 'write',
      makesRoom,
      levels,
      newest: levels.at(-1)!,
      steps,
    });
  }

  #addSlot({ name, type, max }: Field): void {
    const slot = this.#slots.get(name) ?? new Slot();
    this.#slots.set(name, slot);
    if (type === 'text' && slot.bytes.length < max) slot.copyTo(Buffer.alloc(max), 0);
  }

  #stepOf(field: Field): Step {
    const { name, min, max, isOptional = false, fallback = 0 } = field;
    const slot = this.slot(name);
    const problem = `The field "${name}" must be ${expectedOf(field)}.`;
    return { kind: kindOf(field), problem, min, max, isOptional, fallback: Number(fallback) || 0, slot };
  }
}

/** Returns the level that a command needs, by the number of its fields. */
function levelsOf({ since = 1, sends }: Operation): number[] {
  const levels = [since];
  for (const field of sends) levels.push(Math.max(levels.at(-1)!, field.since ?? 1));
  return levels;
}

/** Returns how many items the query that `reader` has read asks for. */
export function limitOf(reader: CommandReader): number {
  const { isGiven, number } = reader.slot('limit');
  return isGiven ? number : DEFAULT_LIST_LENGTH;
}

function omit({ slot, fallback }: Step): void {
  slot.isGiven = false;
  slot.number = fallback;
  slot.end = slot.start;
}

/* These read the field at `at` into its slot. They return where it ends; a negative number if it is not valid. */

function copyText(
  { slot, min, max }: Step,
  bytes: Uint8Array,
  source: DataView,
  at: number,
  end: number,
): number {
  const tag = bytes[at]!;
  const isShort = (tag & 0xe0) === 0xa0;
  const length = isShort ? tag & 0x1f : strLength(bytes, at, end);
  const start = at + (isShort ? 1 : headerBytes(tag));
  if (length < min || length > max || start + length > end) return -1;
  const { view, start: to } = slot;
  let all = 0;
  let i = 0;
  for (; i + 4 <= length; i += 4) {
    const word = source.getInt32(start + i, true);
    view.setInt32(to + i, word, true);
    all |= word;
  }
  for (; i < length; i++) {
    const byte = source.getUint8(start + i);
    view.setUint8(to + i, byte);
    all |= byte;
  }
  slot.end = to + length;
  return (all & NOT_ASCII) === 0 || isUtf8(slot.text) ? start + length : -1;
}

function readOther(step: Step, bytes: Uint8Array, at: number, end: number): number {
  const { kind, slot, min, max } = step;
  if (kind === FLAG) {
    slot.number = bytes[at]! - FALSE;
    return bytes[at] === FALSE || bytes[at] === TRUE ? at + 1 : -1;
  }
  if (kind === STRUCTURE) return readValue(step, bytes, at, end, MAX_STRUCTURE_DEPTH);
  const number = (slot.number = readInteger(bytes, at, end));
  return number >= min && number <= max ? msgpackEnd(bytes, at, end, 0) : -1;
}

function readValue(
  { slot, max }: Step,
  bytes: Uint8Array,
  at: number,
  end: number,
  maxDepth: number,
): number {
  const next = msgpackEnd(bytes, at, end, maxDepth);
  slot.start = at;
  slot.end = next;
  return next - at > max ? -1 : next;
}

/** The values then lie back to back from `start` to `end`. */
function readValues({ slot, min, max }: Step, bytes: Uint8Array, at: number, end: number): number {
  const count = (slot.number = arrayLength(bytes, at, end));
  if (count < min || count > max) return -1;
  slot.start = at += headerBytes(bytes[at]!);
  // There may be millions of one-byte values, and a function call for each would dominate the time.
  for (let i = 0; i < count && at >= 0; i++)
    at = at < end && isOneByte(bytes[at]!) ? at + 1 : msgpackEnd(bytes, at, end, Limits.maxValueDepth);
  return (slot.end = at);
}

function kindOf({ type }: Field): number {
  if (type === 'integer' || type === 'time') return NUMBER;
  if (type === 'text') return TEXT;
  if (type === 'flag') return FLAG;
  if (type === 'value') return VALUE;
  return type === 'values' ? VALUES : STRUCTURE;
}

function expectedOf(field: Field): string {
  const { min, max } = field;
  const isLimited = max < Number.MAX_SAFE_INTEGER;
  const whole = `whole msgpack, nested at most ${Limits.maxValueDepth} levels deep`;
  switch (kindOf(field)) {
    case TEXT:
      return `a string of ${min} to ${max} bytes of UTF-8`;
    case NUMBER:
      return `a whole number from ${min} to ${max}`;
    case FLAG:
      return 'true or false';
    case VALUES:
      return `an array of ${isLimited ? `${min} to ${max} ` : ''}values that are ${whole}`;
    default:
      return isLimited ? `at most ${max} bytes of ${whole}` : whole;
  }
}
