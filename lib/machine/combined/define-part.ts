import { isPlainObject } from '../../../protocol/msgpack/encodable.ts';
import { arrayLength, headerBytes, msgpackEnd, strLength } from '../../bytes/msgpack-in-place.ts';
import {
  type CollectionDefinition,
  CollectionMachine,
  type CollectionMachineDefinition,
} from '../defined/collection-machine.ts';
import { CommandError } from '../faults/command-error.ts';
import { checkCollectionDefinition, invalid } from '../defined/define-machine.ts';
import type {
  Collections,
  CollectionTypes,
  CommandFunctions,
  QueryFunctions,
  ReadonlyCollections,
  TypedCalls,
} from '../defined/machine-types.ts';
import { readPlain } from '../../../protocol/msgpack/plain-reader.ts';
import { isLevel, isOfEngine, isShared } from '../features.ts';
import type { MachinePart } from './combine.ts';
import { withFactory } from '../factories.ts';

/** The definition of a part, for `definePart`. */
export interface PartDefinition<
  Types extends CollectionTypes,
  Commands extends CommandFunctions<Collections<Types>>,
  Queries extends QueryFunctions<ReadonlyCollections<Types>>,
> extends CollectionMachineDefinition<Types, Commands, Queries> {
  /**
   * The number with which all commands and queries of the part begin, up to 1023. It must never change, and no other
   * part may have it. Numbers below 500 belong to this package.
   */
  readonly op: number;
  /**
   * Only for a part whose stored data has *features*: names for commands that were added later, as in `{ refunds: ['refund'] }`.
   * The cluster's configuration lists the active ones, and its log replays by them, so a node without them cannot open that data.
   * Keep them unchanged. To add commands, raise `version`.
   */
  readonly features?: Readonly<Record<string, readonly (keyof Commands & string)[]>> | undefined;
}

/**
 * Makes a part for `combine` that is defined like a machine, so that one cluster can have several. Its clients are made
 * with `client.for(part, { op })`. For advanced use: one `defineMachine` serves most programs.
 *
 * @throws TypeError if something is missing or wrong
 *
 * @example
 * const invoices = () => definePart({ name: 'invoices', op: 500, collections: { … }, commands: { … } });
 * const shop = () => combine({ name: 'orders', base: orders(), parts: [invoices()] });
 * await client.for(invoices, { op: 500 }).send('write', { order: '17' });
 */
export function definePart<
  Types extends CollectionTypes,
  Commands extends CommandFunctions<Collections<Types>>,
  Queries extends QueryFunctions<ReadonlyCollections<Types>>,
>(definition: PartDefinition<Types, Commands, Queries>): MachinePart & TypedCalls<Commands, Queries> {
  const { op, commands, features = {} } = definition;
  if (!Number.isInteger(op))
    throw invalid('A part needs an op (its operation code), which must be an integer.');
  const untyped = definition as unknown as CollectionDefinition;
  checkCollectionDefinition(untyped);
  if (!isPlainObject(features) || !Object.values(features).every(Array.isArray))
    throw invalid('Give features as { name: [command, …] }.');
  for (const [feature, names] of Object.entries(features)) {
    if (feature.includes('.') || isShared(feature) || isLevel(feature) || isOfEngine(`.${feature}`))
      throw invalid(
        `features: "${feature}" has a dot in its name, or is reserved by Cordwood. Choose another name.`,
      );
    for (const name of names)
      if (!Object.hasOwn(commands, name))
        throw invalid(`features: there is no command ${JSON.stringify(name)}.`);
  }
  return withFactory(new CollectionPart(untyped, definition), () => new CollectionPart(untyped, definition));
}

/** What a part has besides the definition of a machine. */
export interface PartTraits {
  readonly op: number;
  /** For each feature, the commands that need it. */
  readonly features?: Readonly<Record<string, readonly string[]>> | undefined;
}

/** A part that is defined like a machine: its commands and queries are `[op, name, input]`. */
export class CollectionPart extends CollectionMachine {
  readonly ops: readonly [first: number, last: number];
  readonly features: readonly string[];
  /** The feature of each command that has one. */
  readonly #needs = new Map<string, string>();
  /** Features that are not active. `combine` keeps the others in its snapshots, and activates them after a restore. */
  readonly #inactive: Set<string>;

  constructor(definition: CollectionDefinition, { op, features = {} }: PartTraits) {
    super(definition, op);
    this.ops = [op, op];
    this.features = Object.keys(features);
    this.#inactive = new Set(this.features);
    for (const feature of this.features)
      for (const name of features[feature]!) this.#needs.set(name, feature);
  }

  featureOf(bytes: Uint8Array, start: number, end: number): string | null {
    const name = this.#inactive.size === 0 ? null : commandName(bytes, start, end);
    return name === null ? null : (this.#needs.get(name) ?? null);
  }

  activate(feature: string): void {
    this.#inactive.delete(feature);
  }

  /** A log may have the command before the activation of its feature. It was refused there, and must be on replay. */
  protected override assertActive(command: string): void {
    super.assertActive(command);
    const feature = this.#inactive.size === 0 ? undefined : this.#needs.get(command);
    if (feature !== undefined && this.#inactive.has(feature))
      throw new CommandError(`"${command}" needs "${feature}": upgrade all nodes first.`);
  }
}

const names = new TextDecoder();

/** Returns the name in the command of a part, without decoding its input; null if it has none. */
export function commandName(bytes: Uint8Array, start: number, end: number): string | null {
  if (arrayLength(bytes, start, end) < 2) return null;
  const at = msgpackEnd(bytes, start + headerBytes(bytes[start]!), end, 0);
  const length = at < 0 ? -1 : strLength(bytes, at, end);
  if (length < 0) return null;
  const from = at + headerBytes(bytes[at]!);
  const to = Math.min(from + length, end);
  return (readPlain(bytes, at, to) as string | undefined) ?? names.decode(bytes.subarray(from, to));
}
