import { ByteWriter } from '../../protocol/byte-writer.ts';
import { Status } from '../../protocol/constants.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { isOneField, type Shape } from '../../protocol/operations/fields.ts';
import {
  type Fields,
  type Operation,
  type Operations,
  tableOf,
} from '../../protocol/operations/operation.ts';
import { CommandReader } from '../bytes/command-reader.ts';
import { opOf, writeText } from '../bytes/msgpack-in-place.ts';
import { PREFETCH } from '../machine/abilities.ts';
import type { MachinePart } from '../machine/combined/combine.ts';
import { CollectionMachine } from '../machine/defined/collection-machine.ts';
import { synchronous } from '../machine/defined/defined-machine.ts';
import type { Collections, CollectionTypes } from '../machine/defined/machine-types.ts';
import { Level } from '../machine/level.ts';
import type { ChangeMeta } from '../machine/state-machine.ts';
import { withFactory } from '../machine/factories.ts';

/** What a data type does, for `tablePart`. */
export interface TablePartDefinition<Name extends string, Types extends CollectionTypes> {
  /** The first and the last number that its operations may ever have. Numbers below 500 belong to this package. */
  readonly ops: readonly [first: number, last: number];
  /** Raise it when you add a collection. Default: 1. */
  readonly version?: number | undefined;
  readonly collections: Types;
  /**
   * For each operation with a number, a function under the rules of `defineMachine`. It gets fields that have been checked
   * against the table, and returns what `answers` declares. Undefined is the operation's `notFound` or `empty`, if it has one.
   */
  readonly run: {
    readonly [Operation in Name]?: (state: Collections<Types>, fields: never, meta: ChangeMeta) => unknown;
  };
}

/**
 * Makes the part for a table of operations, with its state in collections.
 *
 * @throws CordwoodError `BAD_OPTION` if an operation has no function, or a number outside `ops`
 */
export function tablePart<Name extends string, Types extends CollectionTypes>(
  operations: Operations<Name>,
  definition: TablePartDefinition<Name, Types>,
): MachinePart {
  const part = new TablePart(operations, definition as unknown as Definition, { status: Status.ok });
  return withFactory(part, () => tablePart(operations, definition));
}

type Definition = TablePartDefinition<string, CollectionTypes>;
type Method = 'apply' | 'query';

/** The machine beneath gets each request as `[op, request]`, with the number as text. */
class TablePart extends CollectionMachine implements MachinePart {
  readonly ops: readonly [number, number];
  readonly features: readonly string[];
  /** RESP has the commands of the table. */
  override readonly calls = [];
  readonly #level: Level;
  readonly #reader: CommandReader;
  readonly #last: { status: number };

  /** @param last receives the status of the function that ran last */
  constructor(
    operations: Operations<string>,
    { ops, version, collections, run }: Definition,
    last: { status: number },
  ) {
    const { name, numbers } = tableOf(operations);
    const numbered = Object.values(operations).filter((operation) => operation.name in numbers);
    const functionsOf = (right: Operation['right']): Record<string, (...args: never[]) => unknown> =>
      Object.fromEntries<(...args: never[]) => unknown>(
        numbered
          .filter((operation) => operation.right === right)
          .map((operation) => [operation.op!, adapt(operation, run[operation.name], ops, last)]),
      );
    const [commands, queries] = [functionsOf('write'), functionsOf('read')];
    super({ name, version, oldestVersion: 1, collections, commands, queries } as never);
    const levels = numbered.flatMap((operation) =>
      [operation, ...operation.sends].map(({ since = 1 }) => since),
    );
    this.ops = ops;
    this.#level = new Level(Math.max(...levels));
    this.features = this.#level.features;
    this.#reader = new CommandReader(operations, this.#level);
    this.#last = last;
    this.makesRoom = (bytes, start, end) => this.#reader.makesRoom(bytes, start, end);
  }

  override apply(bytes: Uint8Array, start: number, end: number, out: ByteWriter, meta: ChangeMeta): number {
    return this.#run('apply', this.#reader.command(bytes, start, end), bytes.subarray(start, end), out, meta);
  }

  override query(bytes: Uint8Array, start: number, end: number, out: ByteWriter, meta: ChangeMeta): number {
    return this.#run('query', this.#reader.query(bytes, start, end), bytes.subarray(start, end), out, meta);
  }

  /** @internal */
  override [PREFETCH](bytes: Uint8Array, start: number, end: number): void {
    const call = callOf(opOf(bytes, start, end), bytes.subarray(start, end));
    super[PREFETCH](call.buffer, 0, call.position);
  }

  /** With the table's name in front, because `combine` puts the counts of all parts together. */
  override counts(): Readonly<Record<string, number>> {
    return Object.fromEntries(
      Object.entries(super.counts()).map(([name, count]) => [`${this.name}_${name}`, count]),
    );
  }

  featureOf(bytes: Uint8Array, start: number, end: number): string | null {
    return this.#level.featureOf(this.#reader.levelOf(bytes, start, end));
  }

  activate(feature: string): void {
    this.#level.inForce = Math.max(this.#level.inForce, this.#level.in([feature]));
  }

  restoreFeatures(features: readonly string[]): void {
    this.#level.inForce = this.#level.in(features);
  }

  #run(method: Method, op: number, request: Uint8Array, out: ByteWriter, meta: ChangeMeta): number {
    if (op < 0) return this.#reader.refuse(out);
    const call = callOf(op, request);
    const status = super[method](call.buffer, 0, call.position, out, meta);
    return status === Status.ok ? this.#last.status : status;
  }
}

const PAIR = 0x92;

function callOf(op: number, request: Uint8Array): ByteWriter {
  const call = new ByteWriter(request.length + 8).u8(PAIR);
  writeText(call, String(op));
  return call.bytes(request);
}

/** Returns a function that takes a request as it is on the wire, and returns its answer in that form. */
function adapt(
  { name, op, sends, answers, notFound, empty }: Operation,
  run: Definition['run'][string],
  [first, final]: Definition['ops'],
  last: { status: number },
): (state: Collections<CollectionTypes>, request: readonly unknown[], meta: ChangeMeta) => unknown {
  if (run === undefined || op! < first || op! > final)
    throw new CordwoodError(
      'BAD_OPTION',
      `${name} needs a function in run, and an operation number from ${first} to ${final}`,
    );
  const none = notFound !== undefined ? Status.notFound : empty !== undefined ? Status.empty : Status.ok;
  return (state, request, meta) => {
    const fields: Fields = Object.fromEntries(
      sends.map((field, i) => [
        field.name,
        field.isOptional === true ? (request[i + 1] ?? field.fallback) : request[i + 1],
      ]),
    );
    const result = synchronous('an operation', run(state, fields as never, meta));
    last.status = result === undefined ? none : Status.ok;
    return result === undefined || answers === undefined ? null : positional(answers, result);
  };
}

/** Turns the objects in a result into the arrays that they are on the wire. */
function positional(shape: Shape, result: unknown): unknown {
  if (result === undefined || result === null) return null;
  if (!isOneField(shape))
    return shape.map((field) =>
      positional(field, field.name === '' ? result : (result as Fields)[field.name]),
    );
  if (shape.type === 'list')
    return Array.from(result as Iterable<unknown>, (item) => positional(shape.of!, item));
  return shape.type === 'record' ? positional(shape.of!, result) : result;
}
