import { type ByteWriter, copyOf } from '../../../../protocol/byte-writer.ts';
import { badArgument, CordwoodError } from '../../../../protocol/errors.ts';
import { StackOp, Stacks } from '../operations.ts';
import { isBytes } from '../../../../protocol/msgpack/encodable.ts';
import { writeArrayHeader } from '../../../../protocol/msgpack/msgpack-write.ts';
import { decodeValue, writeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { Status } from '../../../../protocol/constants.ts';
import { AS_OBJECTS, writeRequest } from '../../../machine/shared/operation-codec.ts';
import { decodePlain } from '../../../machine/shared/answer-value.ts';
import type { Decode } from '../../../client/calls/call.ts';
import { withTraits } from '../../../client/calls/decode-traits.ts';
import { checkArguments, listOfValues } from '../../../client/calls/ignored-arguments.ts';
import { refusalOf } from '../../../client/calls/check-call.ts';
import { notBytes } from '../../../client/calls/request-body.ts';
import type { CallOptions, CommandOptions, QueryOptions, TakeOptions } from '../../../client/options.ts';
import { Client } from '../../../client/client.ts';
import { call, type Calls, limitOfPages, listItems, withoutFields } from '../../../client/part-calls.ts';
import { decodePopped, decodeTaken, Stack } from './stack.ts';
import { BOUND_FIELDS, maxSizeIn, type StackBound, type StackPushOptions } from './stack-bound.ts';
import { warnOfHandleOptions } from '../../../util/handle-options.ts';
import { stackError } from './stack-error.ts';

export interface ListOptions extends QueryOptions {
  /** List only names that begin with this text. */
  readonly prefix?: string | undefined;
  /** Number of stacks to fetch per request. Default 1000. */
  readonly pageSize?: number | undefined;
}

/** A stack and the number of values on it. */
export interface StackInfo {
  readonly name: string;
  readonly size: number;
}

/** A value on a stack does not expire, is not delayed, and is not recognized as a duplicate. */
const NOT_FOR_STACKS = ['ttlMs', 'delayMs', 'key'] as const;

/**
 * The client's stack methods. Prefer `stack(name)` and `stacks()` to the older, equivalent methods that take a
 * stack name.
 */
export class StackClient extends Client {
  readonly #calls: Calls = {
    write: (options, decode, writeBody) => this.#write(options, 64, decode, writeBody),
    read: (options, decode, writeBody) => this.#read(options, decode, writeBody),
  };

  /** @internal */
  get stackRequests(): Calls {
    return this.#calls;
  }

  /** Returns a handle for one stack, without sending a request. */
  stack<T = unknown>(name: string): Stack<T>;
  stack<T = unknown>(name: string, options?: unknown): Stack<T> {
    warnOfHandleOptions('client.stack', options);
    return new Stack<T>(this, name);
  }

  /** Lists the stacks whose names begin with `prefix`, sorted by name, with their sizes. */
  stacks(prefix = '', options?: QueryOptions): AsyncGenerator<StackInfo, void, undefined> {
    return listItems(this.#calls, Stacks.list, { prefix }, options);
  }

  /** Creates an empty stack. Resolves to false if the stack exists already; it then stays as it is. */
  create(name: string, options?: CommandOptions): Promise<boolean> {
    if (arguments.length > 1) options = checkArguments('stack.create', arguments, 1, options);
    return call(this.#calls, Stacks.create, { name }, options);
  }

  /** Deletes a stack and all its values. Resolves to false if the stack did not exist. */
  drop(name: string, options?: CommandOptions): Promise<boolean> {
    if (arguments.length > 1) options = checkArguments('stack.drop', arguments, 1, options);
    return call(this.#calls, Stacks.drop, { name }, options);
  }

  /**
   * Renames a stack atomically. Resolves to its size.
   *
   * @throws CordwoodError `NOT_FOUND` if the stack does not exist, `CONFLICT` if one with the new name does
   */
  rename(name: string, to: string, options?: CommandOptions): Promise<number> {
    if (arguments.length > 2) options = checkArguments('stack.rename', arguments, 2, options);
    return this.#write(options, 64, decodeSize, (out) => {
      writeRequest(out, Stacks.rename, { name, to }, AS_OBJECTS);
    });
  }

  /** Pushes a value onto a stack, and creates the stack if necessary. Resolves to the new size. */
  push(name: string, value: unknown, options?: StackPushOptions): Promise<number> {
    if (arguments.length > 2) options = checkArguments('stack.push', arguments, 2, options);
    return this.#push(options, 64, (out) => {
      writeStackOp(out, StackOp.push, name, 3);
      writeValue(out, value);
    });
  }

  /** Like `push`, for a value that is already encoded as msgpack. */
  pushEncoded(name: string, value: Uint8Array, options?: StackPushOptions): Promise<number> {
    if (arguments.length > 2) options = checkArguments('stack.pushEncoded', arguments, 2, options);
    if (!isBytes(value)) return Promise.reject(notBytes('value', value));
    return this.#push(options, value.length + 64, (out) => {
      writeStackOp(out, StackOp.push, name, 3);
      out.bytes(value);
    });
  }

  /** Pushes all values in one atomic step; the last ends up on top. Resolves to the new size. */
  pushMany(
    name: string,
    values: readonly unknown[] | ReadonlySet<unknown>,
    options?: StackPushOptions,
  ): Promise<number>;
  /**
   * Pushes a batch of `[stack name, value]` pairs. This is equivalent to separate calls of `push`, but much
   * cheaper. Resolves to the new stack sizes. Each push succeeds or fails independently: see `sendMany`.
   *
   * @example
   * const sizes = await client.pushMany([['woodpile', 'birch'], ['log', 'birch was added']]);
   */
  pushMany(
    pushes: readonly (readonly [name: string, value: unknown])[],
    options?: CallOptions & StackBound,
  ): Promise<number[]>;
  pushMany(
    to: string | readonly (readonly [name: string, value: unknown])[],
    values?: readonly unknown[] | ReadonlySet<unknown> | CallOptions,
    options?: StackPushOptions,
  ): Promise<number | number[]> {
    if (typeof to === 'string') {
      if (arguments.length > 2) options = checkArguments('stack.pushMany', arguments, 2, options);
      return this.#pushAll(to, listOfValues('stack.pushMany', values as readonly unknown[]), options);
    }
    if (arguments.length > 1) values = checkArguments('stack.pushMany', arguments, 1, values);
    const fault = this.whyNot('stacks') ?? refusalOf(values, NOT_FOR_STACKS);
    if (fault !== null) return Promise.reject(fault);
    const ofAll = values as (CallOptions & StackBound) | undefined;
    const writeBounded: typeof writePush = (out, push) => {
      const start = out.position;
      writePush(out, push);
      appendBound(out, start, ofAll);
    };
    const others = withoutFields(ofAll, BOUND_FIELDS);
    return this.requestWriter.writeMany(to, others, decodeSize, hasBound(ofAll) ? writeBounded : writePush);
  }

  #pushAll(name: string, values: readonly unknown[], options?: StackPushOptions): Promise<number> {
    return this.#push(options, 64, (out) => {
      writeStackOp(out, StackOp.pushMany, name, 3);
      writeArrayHeader(out, values.length);
      for (const value of values) writeValue(out, value);
    });
  }

  /**
   * Removes the top value and resolves to it, or to undefined if the stack is empty. With `waitMs`, it waits for a
   * value first, even if the stack does not exist yet.
   *
   * @throws CordwoodError `NOT_FOUND` if the stack does not exist
   * @example
   * const wood = await client.pop('woodpile', { waitMs: 30_000 }); // undefined if none came
   */
  pop(name: string, options?: TakeOptions): Promise<unknown> {
    if (arguments.length > 1) options = checkArguments('stack.pop', arguments, 1, options);
    return this.#writeStack(StackOp.pop, name, options, decodePopped);
  }

  /** Like `pop`, but resolves to the value as msgpack. */
  popEncoded(name: string, options?: TakeOptions): Promise<Uint8Array | undefined> {
    if (arguments.length > 1) options = checkArguments('stack.popEncoded', arguments, 1, options);
    return this.#writeStack(StackOp.pop, name, options, decodePoppedBytes);
  }

  /**
   * Removes up to `count` values in one atomic step and resolves to them, the top one first. It removes fewer if the stack
   * has no more, or once they add up to about 1 MiB.
   *
   * @throws CordwoodError `NOT_FOUND` if the stack does not exist
   */
  popMany(name: string, count: number, options?: CommandOptions): Promise<unknown[]> {
    if (arguments.length > 2) options = checkArguments('stack.popMany', arguments, 2, options);
    return this.#write(options, 64, decodePoppedValues, (out) => {
      if (!Number.isSafeInteger(count) || count < 0)
        throw new RangeError(`count must be a non-negative integer, not ${count}`);
      writeStackOp(out, StackOp.popMany, name, 3);
      writeValue(out, count);
    });
  }

  /**
   * Resolves to the top value without removing it, or to undefined if the stack is empty.
   *
   * @throws CordwoodError `NOT_FOUND` if the stack does not exist
   */
  top(name: string, options?: QueryOptions): Promise<unknown> {
    return this.#readStack(StackOp.top, name, options, decodeTaken);
  }

  /** Like `top`, but resolves to the value as msgpack. */
  topEncoded(name: string, options?: QueryOptions): Promise<Uint8Array | undefined> {
    return this.#readStack(StackOp.top, name, options, decodeTakenBytes);
  }

  /**
   * Resolves to the number of values on a stack.
   *
   * @throws CordwoodError `NOT_FOUND` if the stack does not exist
   */
  size(name: string, options?: QueryOptions): Promise<number> {
    return this.#readStack(StackOp.size, name, options, decodeSize);
  }

  /** Resolves to whether the stack exists. */
  exists(name: string, options?: QueryOptions): Promise<boolean> {
    return call(this.#calls, Stacks.exists, { name }, options);
  }

  /**
   * Lists all stacks, sorted by the bytes of their names. The client fetches page by page, so stacks that are created or
   * deleted meanwhile may or may not be included.
   */
  async *list(options: ListOptions = {}): AsyncGenerator<StackInfo, void, undefined> {
    const { prefix = '' } = options;
    if (typeof prefix !== 'string') throw badArgument(new TypeError('prefix must be a string'));
    yield* listItems<StackInfo>(
      this.#calls,
      Stacks.list,
      { prefix, after: '', limit: limitOfPages(options) },
      options,
    );
  }

  #push(
    options: StackPushOptions | undefined,
    bodyBytes: number,
    writeBody: (out: ByteWriter) => void,
  ): Promise<number> {
    if (options === undefined) return this.#write(options, bodyBytes, decodeSize, writeBody);
    const others = withoutFields(options, BOUND_FIELDS);
    const refusal = refusalOf(others, NOT_FOR_STACKS);
    if (refusal !== null) return Promise.reject(refusal);
    if (!hasBound(options)) return this.#write(others, bodyBytes, decodeSize, writeBody);
    return this.#write(others, bodyBytes, decodeSize, (out) => {
      const start = out.position;
      writeBody(out);
      appendBound(out, start, options);
    });
  }

  /** Like `write`, for commands that only the stack machine understands. */
  #write<T>(
    options: TakeOptions | undefined,
    bodyBytes: number,
    decode: Decode<T>,
    writeBody: (out: ByteWriter) => void,
  ): Promise<T> {
    const fault = this.whyNot('stacks');
    return fault === null
      ? this.requestWriter.write(options, bodyBytes, decode, writeBody)
      : Promise.reject(fault);
  }

  /** Like `read`, for queries that only the stack machine understands. */
  #read<T>(
    options: QueryOptions | undefined,
    decode: Decode<T>,
    writeBody: (out: ByteWriter) => void,
  ): Promise<T> {
    const fault = this.whyNot('stacks');
    return fault === null ? this.requestWriter.read(options, 64, decode, writeBody) : Promise.reject(fault);
  }

  #writeStack<T>(op: StackOp, name: string, options: TakeOptions | undefined, decode: Decode<T>): Promise<T> {
    return this.#write(options, 64, decode, (out) => {
      writeStackOp(out, op, name);
    });
  }

  #readStack<T>(op: StackOp, name: string, options: QueryOptions | undefined, decode: Decode<T>): Promise<T> {
    return this.#read(options, decode, (out) => {
      writeStackOp(out, op, name);
    });
  }
}

/* The requests for stacks that are written and read by hand, for speed. All others derive from `Stacks`. */

function writePush(out: ByteWriter, [name, value]: readonly [name: string, value: unknown]): void {
  writeStackOp(out, StackOp.push, name, 3);
  writeValue(out, value);
}

function hasBound(options: StackBound | undefined): boolean {
  return options?.maxSize !== undefined || options?.dropOldest !== undefined;
}

/** Adds the last fields to the push that begins at `start`. */
function appendBound(out: ByteWriter, start: number, bound: StackBound | undefined): void {
  const maxSize = maxSizeIn(bound);
  if (maxSize === undefined) return;
  const dropsOldest = bound!.dropOldest === true;
  out.buffer[start] = dropsOldest ? 0x95 : 0x94;
  writeValue(out, maxSize);
  if (dropsOldest) writeValue(out, true);
}

/** Writes `[op, name]`, or the beginning of `[op, name, x]` if `elements` is 3. */
function writeStackOp(out: ByteWriter, op: StackOp, name: string, elements = 2): void {
  if (typeof name !== 'string') throw new TypeError('the name of a stack must be a string');
  out.u8(0x90 | elements).u8(op);
  writeValue(out, name);
}

function decodeSize(status: number, bytes: Uint8Array, start: number, end: number): number {
  if (status !== Status.ok) throw stackError(status, bytes, start, end);
  const size = decodeValue(bytes, start, end);
  if (typeof size !== 'number')
    throw new CordwoodError('PROTOCOL_ERROR', 'the response is not a valid stack size');
  return size;
}

/** Like `decodeTaken`, but returns the value as the msgpack bytes that were stored. */
function decodeTakenBytes(
  status: number,
  bytes: Uint8Array,
  start: number,
  end: number,
): Uint8Array | undefined {
  if (status === Status.ok) return copyOf(bytes, start, end);
  if (status === Status.empty) return undefined;
  throw stackError(status, bytes, start, end);
}

function decodeValues(status: number, bytes: Uint8Array, start: number, end: number): unknown[] {
  if (status === Status.empty) return [];
  if (status !== Status.ok) throw stackError(status, bytes, start, end);
  const values = decodePlain(bytes, start, end);
  if (!Array.isArray(values)) throw new CordwoodError('PROTOCOL_ERROR', 'the response is not an array');
  return values;
}

const decodePoppedBytes = withTraits(decodeTakenBytes, { takes: true, isPop: true });
const decodePoppedValues = withTraits(decodeValues, { takes: true, isPop: true });
