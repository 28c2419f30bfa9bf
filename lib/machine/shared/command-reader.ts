import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Limits, Status } from '../../../protocol/constants.ts';
import type { Field } from '../../../protocol/machines/fields.ts';
import type { Operation, Operations } from '../../../protocol/machines/operation.ts';
import { CommandFields } from '../../bytes/command-fields.ts';
import { arrayLength, headerBytes, readUint, writeText } from '../../bytes/msgpack-in-place.ts';
import { RELEASE_2 } from '../features.ts';

const NOTHING = Buffer.alloc(0);

/** Holds one field of the command that was read last. Fields with the same name share a slot. */
export class Slot {
  isGiven = false;
  /** A number, 0 or 1 for a flag, or the number of values. If the field is not given: its fallback, or 0. */
  number = 0;
  /** A text is copied to `bytes[start, end)`. Values and structures are ranges of the command itself. */
  bytes: Buffer = NOTHING;
  start = 0;
  end = 0;
  /** The text follows that of this slot, and one byte between them. */
  follows: Slot | null = null;

  /** A view of the text. */
  get text(): Buffer {
    return this.bytes.subarray(this.start, this.end);
  }

  /** Lets texts be copied straight into a key, at an offset or after the text of another slot. */
  copyTo(bytes: Buffer, place: number | Slot): this {
    this.bytes = bytes;
    if (typeof place === 'number') this.start = place;
    else this.follows = place;
    return this;
  }
}

const TEXT = 0;
const UINT = 1;
const INTEGER = 2;
const FLAG = 3;
const VALUE = 4;
const VALUES = 5;
const STRUCTURE = 6;
/** A structure may have values a few levels down, whose own depth the part checks. */
const MAX_STRUCTURE_DEPTH = Limits.maxValueDepth + 2;

/** A field in the form that is quickest to follow: all steps have the same members. */
interface Step {
  readonly kind: number;
  readonly what: string;
  readonly min: number;
  readonly max: number;
  readonly isOptional: boolean;
  readonly fallback: number;
  readonly slot: Slot;
}

interface Plan {
  readonly isWrite: boolean;
  readonly makesRoom: boolean;
  /** Commands with more elements than this need `RELEASE_2`. */
  readonly oldElements: number;
  readonly steps: readonly Step[];
}

/**
 * Reads the commands and queries of a table in place, and checks them against it. One instance serves all commands of a
 * machine.
 *
 * @example
 * readonly #reader = new CommandReader(Counters);
 * readonly #by = this.#reader.slot('by');
 * …
 * switch (this.#reader.command(bytes, start, end)) {
 *   case CounterOp.add: return this.#add(this.#by.number, out);
 *   default: return this.#reader.refuse(out);
 * }
 */
export class CommandReader {
  readonly #fields = new CommandFields();
  readonly #slots = new Map<string, Slot>();
  /** By the number of the operation. */
  readonly #plans: (Plan | undefined)[] = Array.from({ length: 128 });

  constructor(operations: Operations<string>) {
    for (const operation of Object.values(operations))
      if (operation.op !== undefined) this.#plans[operation.op] ??= this.#planOf(operation);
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

  /** Answers what is not valid, with the reader's reason or with one that the machine has found. */
  refuse(out: ByteWriter, problem: string = this.#fields.problem): number {
    writeText(out, problem);
    return Status.badCommand;
  }

  /** See `StateMachine.makesRoom`. */
  makesRoom(bytes: Uint8Array, start: number, end: number): boolean {
    return this.#planAt(bytes, start, end)?.makesRoom === true;
  }

  /** See `StateMachine.featureOf`. */
  featureOf(bytes: Uint8Array, start: number, end: number): string | null {
    const plan = this.#planAt(bytes, start, end);
    if (plan === undefined || plan.oldElements > plan.steps.length) return null;
    return arrayLength(bytes, start, end) > plan.oldElements ? RELEASE_2 : null;
  }

  #planAt(bytes: Uint8Array, start: number, end: number): Plan | undefined {
    const first = bytes[start]!;
    const op = bytes[start + 1]!;
    // The short form that every client writes.
    if (first > 0x90 && first < 0xa0 && op < 0x80 && start + 1 < end) return this.#plans[op];
    if (arrayLength(bytes, start, end) < 1) return undefined;
    return this.#plans[readUint(bytes, start + headerBytes(first), end)];
  }

  #read(bytes: Uint8Array, start: number, end: number, isWrite: boolean): number {
    const fields = this.#fields;
    const op = fields.begin(bytes, start, end);
    if (op < 0) return -1;
    const plan = this.#plans[op];
    if (plan === undefined) fields.problem = 'Unknown operation.';
    else if (plan.isWrite !== isWrite)
      fields.problem = isWrite ? 'A query, not a command.' : 'A command, not a query.';
    else for (const step of plan.steps) this.#readField(step);
    return fields.end() ? op : -1;
  }

  #readField({ kind, what, min, max, isOptional, fallback, slot }: Step): void {
    const fields = this.#fields;
    if (slot.follows !== null) slot.start = slot.follows.end + 1;
    slot.isGiven = !isOptional || fields.has();
    if (!slot.isGiven) {
      slot.number = fallback;
      slot.end = slot.start;
    } else if (kind === TEXT) slot.end = fields.text(what, max, slot.bytes, slot.start, min);
    else if (kind === UINT) slot.number = fields.uint(what, min, max);
    else if (kind === FLAG) slot.number = fields.flag(what) ? 1 : 0;
    else if (kind === INTEGER) {
      slot.number = fields.integer(what);
      if (slot.number < min || slot.number > max)
        fields.problem ||= `The ${what} must be a whole number from ${min} to ${max}.`;
    } else {
      if (kind === VALUES) slot.number = fields.values(what, min, max);
      else fields.value(what, max, kind === VALUE ? Limits.maxValueDepth : MAX_STRUCTURE_DEPTH);
      slot.start = fields.valueStart;
      slot.end = fields.valueEnd;
    }
  }

  #planOf({ right, makesRoom = false, since, sends }: Operation): Plan {
    const firstNew = sends.findIndex((field) => field.since !== undefined);
    return {
      isWrite: right === 'write',
      makesRoom,
      oldElements: since !== undefined ? 0 : 1 + (firstNew === -1 ? sends.length : firstNew),
      steps: sends.map((field) => this.#stepOf(field)),
    };
  }

  #stepOf(field: Field): Step {
    const { name, type, min, max, isOptional = false, fallback = 0 } = field;
    const slot = this.#slots.get(name) ?? new Slot();
    this.#slots.set(name, slot);
    if (type === 'text' && slot.bytes.length < max) slot.bytes = Buffer.alloc(max);
    const what = `field "${name}"`;
    return { kind: kindOf(field), what, min, max, isOptional, fallback: Number(fallback) || 0, slot };
  }
}

function kindOf({ type, min }: Field): number {
  if (type === 'integer' || type === 'time') return min < 0 ? INTEGER : UINT;
  if (type === 'text') return TEXT;
  if (type === 'flag') return FLAG;
  if (type === 'value') return VALUE;
  return type === 'values' ? VALUES : STRUCTURE;
}
