import { types } from 'node:util';

/*
 * Determines what kind of object a program has passed, and whether msgpack can represent it.
 *
 * Neither `instanceof` nor a comparison of prototypes works for this: Jest and Vitest run a program in a realm of its
 * own, where dates and bytes created by Node's modules are instances of other classes than the program's.
 */

/** Whether the value is a string that can be encoded as UTF-8, which has no form for half a surrogate pair. */
export function isWellFormed(value: unknown): value is string {
  return typeof value === 'string' && value.isWellFormed();
}

/** Whether the value is a Uint8Array (such as a Buffer), from any realm. */
export const isBytes: (value: unknown) => value is Uint8Array = types.isUint8Array;

/** Whether the value is a Date, from any realm. */
export const isDate: (value: unknown) => value is Date = types.isDate;

/** Returns milliseconds since 1970, even if a subclass of `Date` overrides `getTime`. */
export function timeOf(date: Date): number {
  return Date.prototype.getTime.call(date);
}

/** Whether the value is a promise, from any realm or library. */
function isThenable(value: unknown): value is PromiseLike<unknown> {
  return (
    typeof value === 'object' && value !== null && typeof (value as { then?: unknown }).then === 'function'
  );
}

/** Whether the object is the prototype of object literals, from any realm. */
export function isPlainPrototype(prototype: object): boolean {
  if (prototype === Object.prototype) return true;
  return Object.getPrototypeOf(prototype) === null && Object.hasOwn(prototype, 'isPrototypeOf');
}

/** Whether the value is an object as from a literal or `JSON.parse`, from any realm, or one without a prototype. */
export function isPlainObject(value: unknown): value is Record<string, unknown> {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return false;
  const prototype = prototypeOf(value);
  return prototype === null || isPlainPrototype(prototype);
}

/** Built-in objects that people try to store, and what to store instead. */
const INSTEAD: Readonly<Record<string, string | undefined>> = {
  Map: 'Object.fromEntries(map) or [...map]',
  Set: '[...set]',
  Promise: 'what it resolves to: await it first',
  ArrayBuffer: 'new Uint8Array(buffer)',
  SharedArrayBuffer: 'new Uint8Array(buffer)',
  String: 'the string itself: String(value)',
  Number: 'the number itself: Number(value)',
  Boolean: 'the boolean itself: value.valueOf()',
  URL: 'its text: url.href',
};

/**
 * Returns why `object`, which is not an array, date or bytes, cannot be written as a map of its properties: other data
 * in it would be lost. Null: it can be, like instances of most classes. The values of the properties are not checked.
 */
export function faultOfInstance(object: object): string | null {
  if (ArrayBuffer.isView(object))
    return 'of the typed arrays only a Uint8Array is a msgpack value: use [...array], or a Uint8Array of its buffer';
  if (isError(object)) return lost(nameOf(object), 'its message', '{ message: error.message }');
  const kind = kindOf(object);
  const isEmpty = Object.keys(object).length === 0;
  if (kind !== 'Object' && (isEmpty || isOfRuntime(object, kind)))
    return lost(kind, 'what is in it', INSTEAD[kind] ?? 'a string or a plain object');
  if (isThenable(object)) return lost(nameOf(object), 'what it resolves to', 'that: await it first');
  const hasText = typeof (object as { toJSON?: unknown }).toJSON === 'function';
  if ((isEmpty && hasText) || hasPrivateFields(object))
    return lost(nameOf(object), 'what is private in it', hasText ? 'value.toJSON()' : 'a plain object');
  return null;
}

function lost(name: string, content: string, instead: string): string {
  const article = /^[aeio]/i.test(name) ? 'an' : 'a';
  return `${article} ${name} is not a msgpack value, ${content} would be lost: use ${instead}`;
}

/** Returns `Map`, `URL`, …; `Object` for instances of classes that do not name their kind. */
function kindOf(object: object): string {
  // A subclass of one of these may name another kind.
  if (types.isMap(object)) return 'Map';
  if (types.isSet(object)) return 'Set';
  if (types.isPromise(object)) return 'Promise';
  return Object.prototype.toString.call(object).slice('[object '.length, -1);
}

/**
 * Whether `object` is an instance of the built-in class `kind` or of a subclass. The name alone is not enough, because
 * a program's class may have it too.
 */
function isOfRuntime(object: object, kind: string): boolean {
  for (let at = prototypeOf(object); at !== null; at = prototypeOf(at)) {
    const { constructor } = at;
    if (typeof constructor !== 'function' || constructor.name !== kind) continue;
    if (Function.prototype.toString.call(constructor).endsWith('{ [native code] }')) return true;
    // Some of Node's classes are written in JavaScript.
    if (Reflect.get(globalThis, kind) === constructor) return true;
  }
  return false;
}

/** Errors of old libraries are errors only by their prototype, and store their message as an ordinary property. */
function isError(object: object): boolean {
  return Error.isError(object) || (object instanceof Error && !Object.keys(object).includes('message'));
}

/** Matches the declaration of `#name` as a field. Methods and static members hold no data of an instance. */
const PRIVATE_FIELD = /(?<=[{};\n]\s*)#([\p{ID_Continue}$]+)\s*(?:=(?!=)|[;}\n])/gu;
/** Matches what TypeScript, esbuild, Babel and SWC compile such a field to for older engines. */
const COMPILED_FIELD =
  /\b_\w+_\w+\.set\(this,|__privateAdd\(this, _(?!\w*_instances)|[cC]lass_?[pP]rivate_?[fF]ield_?[iI]nit\w*\(this/;
const holdsPrivately = new WeakMap<object, boolean>();

/** Whether the class of `object`, or one it extends, has private fields. Only the class's source text shows this. */
function hasPrivateFields(object: object): boolean {
  const prototype = prototypeOf(object);
  if (prototype === null || isPlainPrototype(prototype)) return false;
  let holds = holdsPrivately.get(prototype);
  if (holds === undefined) {
    const { constructor } = prototype;
    const source = typeof constructor === 'function' ? Function.prototype.toString.call(constructor) : '';
    holds =
      [...source.matchAll(PRIVATE_FIELD)].some(([, name]) => source.includes(`.#${name!}`)) ||
      COMPILED_FIELD.test(source) ||
      hasPrivateFields(prototype);
    holdsPrivately.set(prototype, holds);
  }
  return holds;
}

function prototypeOf(object: object): object | null {
  return Object.getPrototypeOf(object) as object | null;
}

function nameOf(object: object): string {
  const name: unknown = (object.constructor as { name?: unknown } | undefined)?.name;
  return typeof name === 'string' && name !== '' ? name : 'object';
}
