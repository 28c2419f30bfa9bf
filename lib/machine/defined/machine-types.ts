import type { ApplyMeta, ChangeMeta, StateMachine } from '../state-machine.ts';
import type { Collection, ReadonlyCollection } from './collection.ts';
import type { WaitKey } from './wait-keys.ts';

/* Types of machines with collections. They include the input and result types of commands, for use by clients. */

declare const valueOf: unique symbol;
declare const callsOf: unique symbol;

/** Declares a collection of a machine, see `collection`. */
export interface CollectionType<Value> {
  /** Exists only as a type. */
  readonly [valueOf]?: Value;
}

// eslint-disable-next-line @typescript-eslint/no-explicit-any -- each collection has its own type of values
export type CollectionTypes = Readonly<Record<string, CollectionType<any>>>;

/** The collections that a command gets. */
export type Collections<Types extends CollectionTypes> = {
  readonly [Name in keyof Types]: Collection<ValueOf<Types[Name]>>;
};

/** The collections that a query gets. */
export type ReadonlyCollections<Types extends CollectionTypes> = {
  readonly [Name in keyof Types]: ReadonlyCollection<ValueOf<Types[Name]>>;
};

/** The values in a collection of this type. */
export type ValueOf<Type> = Type extends CollectionType<infer Value> ? Value : never;

/** The metadata passed to a command of a defined machine. */
export interface CommandMeta extends ApplyMeta {
  /**
   * The active version of the machine, which is the same on every node. A new version is activated once all nodes
   * run it. Until then, the new code must behave like the previous version.
   */
  readonly version: number;
}

/** The metadata passed to a query of a defined machine. Its `timeMs` is this node's estimate of the cluster time. */
export interface QueryMetadata extends ChangeMeta {
  /** The version of the machine that is active in the queried state. See `CommandMeta.version`. */
  readonly version: number;
}

/** Command functions by name. Each receives the collections, the client's input, and the command's metadata. */
export type CommandFunctions<State> = Readonly<
  // eslint-disable-next-line @typescript-eslint/no-explicit-any -- each command declares what it takes
  Record<string, (state: State, input: any, meta: CommandMeta) => unknown>
>;

/** Query functions by name. Each receives the collections, the client's input, and metadata about the queried state. */
export type QueryFunctions<State> = Readonly<
  // eslint-disable-next-line @typescript-eslint/no-explicit-any -- each query declares what it takes
  Record<string, (state: State, input: any, meta: QueryMetadata) => unknown>
>;

/**
 * Functions that return how many milliseconds a query should wait, by query name. See
 * `CollectionMachineDefinition.waits`.
 */
export type WaitFunctions<State, Queries extends QueryFunctions<State>> = {
  readonly [Name in keyof Queries]?: (
    state: State,
    input: Parameters<Queries[Name]>[1],
    meta: Pick<QueryMetadata, 'version'>,
  ) => number;
};

/** Functions that name the entries for which a query waits, by query name. See `CollectionMachineDefinition.waitKeys`. */
export type WaitKeyFunctions<State, Queries extends QueryFunctions<State>> = {
  readonly [Name in keyof Queries]?: (input: Parameters<Queries[Name]>[1]) => WaitKey<keyof State & string>;
};

/** A machine whose commands and queries have names and types, which `Client.for` uses. */
export interface TypedMachine<Commands, Queries> extends StateMachine, TypedCalls<Commands, Queries> {}

/** The type from which `Client.for` learns the calls of a machine or a part. */
export interface TypedCalls<Commands, Queries> {
  /** Exists only as a type. */
  readonly [callsOf]?: { readonly commands: Commands; readonly queries: Queries } | undefined;
}

/** The commands of what `Client.for` accepts: a typed machine, or a function that creates one. */
export type CommandsOf<Machine> = Machine extends (...args: never[]) => infer Made
  ? CommandsOf<Made>
  : Machine extends TypedCalls<infer Commands, unknown>
    ? Commands
    : never;

export type QueriesOf<Machine> = Machine extends (...args: never[]) => infer Made
  ? QueriesOf<Made>
  : Machine extends TypedCalls<unknown, infer Queries>
    ? Queries
    : never;

/** The names of functions. Without a definition of any, their type allows every name, but this type allows none. */
export type NamesOf<Functions> = string extends keyof Functions ? never : keyof Functions & string;

/** The arguments of a call: the function's parameters after the collections, if there are any. */
export type InputOf<Call> = Call extends (state: never, ...rest: infer Rest) => unknown
  ? Rest extends readonly []
    ? [input?: undefined]
    : Rest extends readonly [infer Input, ...unknown[]]
      ? undefined extends Input
        ? [input?: Input]
        : [input: Input]
      : [input?: Rest[0]]
  : never;

/** What the caller of a function gets. */
export type OutputOf<Call> = Call extends (...args: never[]) => infer Output ? Received<Output> : never;

/**
 * The type of a value after a msgpack round trip: `undefined` becomes `null`, and properties that are `undefined`
 * are omitted.
 */
export type Received<Value> = unknown extends Value
  ? Value
  : Value extends undefined
    ? null
    : Value extends readonly unknown[]
      ? { [At in keyof Value]: Received<Value[At]> }
      : Value;
