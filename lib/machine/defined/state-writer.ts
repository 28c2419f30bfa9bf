import { isDeepStrictEqual } from 'node:util';
import { ExtData } from '@msgpack/msgpack';
import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import { faultOfInstance, isBytes, isDate, isPlainPrototype } from '../../../protocol/msgpack/encodable.ts';
import { Misfit, ValueWriter } from '../../../protocol/msgpack/value-writer.ts';
import { writeNumber, writeText } from '../../../protocol/msgpack/msgpack-scalars.ts';
import { escapeText, MINUS_ZERO, UNDEFINED } from './escaped-state.ts';

/**
 * Maximum nesting depth of a state. It is higher than for the values that clients send, because the state does not come
 * from a stranger.
 */
export const MAX_STATE_DEPTH = 1000;

/** Thrown by a writer without escapes at the first value that needs them. */
export const needsEscapes: Error = new Error('the state must be written with escapes');

/**
 * Larger arrays are not checked through a list of their indices, because that takes several times as long as writing
 * them.
 */
const MAX_LISTED_ITEMS = 1000;

/**
 * Writes the result of a machine's `save`, and refuses objects that would lose their methods. Use a new writer for each
 * state.
 */
export class SavedWriter extends ValueWriter {
  readonly #escapes: boolean;

  /** With `escapes`, values that msgpack cannot represent are written as `escaped-state.ts` describes. */
  constructor(escapes: boolean) {
    super(MAX_STATE_DEPTH);
    this.#escapes = escapes;
  }

  protected override text(out: ByteWriter, text: string): void {
    if (this.#escapes) writeText(out, escapeText(text));
    else if (!writeText(out, text)) throw needsEscapes;
  }

  protected override number(out: ByteWriter, value: number): void {
    if (value === 0 && Object.is(value, -0)) this.#escape(out, MINUS_ZERO);
    else writeNumber(out, value);
  }

  protected override bigint(): void {
    throw new Misfit(TypeError, 'a BigInt would come back as a number: use a string');
  }

  protected override nothing(out: ByteWriter): void {
    this.#escape(out, UNDEFINED);
  }

  protected override get keepsUndefined(): boolean {
    return true;
  }

  protected override check(object: object, prototype: object | null): void {
    if (prototype === null || isPlainPrototype(prototype) || Array.isArray(object)) return;
    if (isBytes(object) || isDate(object) || object instanceof ExtData) return;
    const name = String((object.constructor as { name?: unknown } | undefined)?.name);
    const fault = faultOfInstance(object) ?? `an instance of ${name} would come back as a plain object`;
    throw new Misfit(TypeError, fault);
  }

  #escape(out: ByteWriter, escape: string): void {
    if (!this.#escapes) throw needsEscapes;
    writeText(out, escape);
  }
}

/** Writes states that are saved without `save`. It also refuses values that would come back as another type. */
export class StateWriter extends SavedWriter {
  readonly #visit = Visit.next();

  protected override check(object: object, prototype: object | null): void {
    if (prototype !== Object.prototype) {
      super.check(object, prototype);
      if (prototype === null)
        throw new Misfit(TypeError, 'an object without a prototype would come back with one');
      if (Array.isArray(object)) {
        if (!holdsItemsOnly(object)) {
          const fault = 'an array would come back without its holes, and without properties of its own';
          throw new Misfit(TypeError, fault);
        }
      } else if (isBytes(object) && !Object.hasOwn(prototype, 'BYTES_PER_ELEMENT')) {
        // `in` and `toString` would give other results, and a Buffer has methods of its own.
        throw new Misfit(TypeError, `a ${object.constructor.name} would come back as a Uint8Array`);
      }
    }
    if (Visit.isSecond(object, this.#visit))
      throw new Misfit(TypeError, 'an object that can be reached on two ways would come back as two');
  }
}

/** A constructor that returns its argument instead of a new object. */
const Given = function (object: object): object {
  return object;
} as unknown as new (object: object) => object;

/**
 * Marks each object of a state with the writer that visited it last, in a private field that is invisible to all other
 * code. A set of visited objects would do the same, but would take half of the time of every snapshot (measured: 300 ns
 * an object; this takes 7 ns from the second snapshot on).
 */
class Visit extends Given {
  static #last = 0;
  #visit = 0;

  static next(): number {
    return ++Visit.#last;
  }

  /** Whether this `visit` has met `object` before. */
  static isSecond(object: object, visit: number): boolean {
    // This adds the field to `object`.
    if (!(#visit in object)) new Visit(object);
    const visited = object as Visit;
    if (visited.#visit === visit) return true;
    visited.#visit = visit;
    return false;
  }
}

/** Whether an array has an item at each index, and no other properties. */
function holdsItemsOnly(array: readonly unknown[]): boolean {
  if (array.length > MAX_LISTED_ITEMS && !array.includes(undefined)) {
    // This compares the other properties first, then the items. The items are identical, so comparing them costs next
    // to nothing.
    if (isDeepStrictEqual(array, array.slice())) return true;
  }
  return Object.keys(array).length === array.length;
}
