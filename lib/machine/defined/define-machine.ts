import { isPlainObject } from '../../../protocol/msgpack/encodable.ts';
import { badArgument } from '../../../protocol/errors.ts';
import { type CollectionDefinition, CollectionMachine } from './collection-machine.ts';
import type {
  Collections,
  CollectionType,
  CollectionTypes,
  CommandFunctions,
  QueryFunctions,
  ReadonlyCollections,
  TypedMachine,
  WaitFunctions,
} from './machine-types.ts';
import { type MachineDefinition, WholeStateMachine } from './whole-state-machine.ts';
import { faultOfName, type StateMachine, type TickMeta } from '../state-machine.ts';

/**
 * Declares a collection of a machine. In TypeScript, its type parameter is the type of the values.
 *
 * @example
 * defineMachine({ name: 'shop', collections: { orders: collection<Order>() }, … });
 */
// eslint-disable-next-line @typescript-eslint/no-explicit-any -- without a type, as in JavaScript, values can be anything
export function collection<Value = any>(): CollectionType<Value> {
  return {};
}

/** The definition of a machine whose state is collections, for `defineMachine`. */
export interface CollectionMachineDefinition<
  Types extends CollectionTypes,
  Commands extends CommandFunctions<Collections<Types>>,
  Queries extends QueryFunctions<ReadonlyCollections<Types>>,
> {
  /**
   * Stored with the machine's data. A node refuses the data of a machine with another name, so never change it. 1 to
   * 255 bytes.
   */
  readonly name: string;
  /** Raise it when you add a collection (docs/embedding.md, "Changing a machine"). Default: 1. */
  readonly version?: number | undefined;
  /** The oldest version whose data this one can read. Default: `version`. */
  readonly oldestVersion?: number | undefined;
  /** The state, by name: `{ accounts: collection<Account>() }`. */
  readonly collections: Types;
  /**
   * The commands that clients can send. Each runs on every replica and must have the same effect on all of them: it may
   * use no clock but `meta.timeMs`, no randomness and no I/O. If it throws, nothing is changed, and the caller gets
   * `BAD_COMMAND` with the message.
   */
  readonly commands: Commands;
  /** The queries that clients can send. They must not change anything. */
  readonly queries?: Queries | undefined;
  /**
   * For queries whose answer may wait for something new: each returns for how many milliseconds; 0 means that there is
   * something to answer now. It gets the collections and the query's input, and is asked again after each change. Only
   * queries of the level `local` wait. When the time is over, they are answered as the state is then.
   */
  readonly waits?: WaitFunctions<ReadonlyCollections<Types>, Queries> | undefined;
  /**
   * The names of the commands that add no data, but only remove or change some. A cluster whose disks or memory are nearly
   * full still accepts these, so that clients can make room. Default: none.
   */
  readonly makesRoom?: readonly (keyof Commands & string)[] | undefined;
  /** Returns when to call `tick` next, in milliseconds since 1970; null if nothing is due. Called after each change. */
  readonly dueMs?: ((state: ReadonlyCollections<Types>) => number | null) | undefined;
  /**
   * Does whatever is due at `meta.timeMs`, under the same rules as commands. Every replica calls it at the same place
   * in the log. Handle a limited number of items per call: if more is due, the next call follows soon. Each new leader
   * also causes one call (`meta.newLeader`), whether or not anything is due. An error in it stops the node.
   */
  readonly tick?: ((state: Collections<Types>, meta: TickMeta) => void) | undefined;
}

/**
 * Makes a state machine with collections: ordered maps from strings to any msgpack value. They are stored as bytes
 * outside the JavaScript heap, and snapshots of them are written while commands run, so the state can be gigabytes in
 * size.
 *
 * The returned machine holds its own state: call `defineMachine` again for each start of a node.
 *
 * @throws TypeError if something is missing or wrong
 *
 * @example
 * const bank = () =>
 *   defineMachine({
 *     name: 'bank',
 *     collections: { accounts: collection<number>() },
 *     commands: {
 *       deposit({ accounts }, { id, amount }: { id: string; amount: number }) {
 *         if (!(amount > 0)) throw new CommandError('Deposit more than nothing.');
 *         const balance = (accounts.get(id) ?? 0) + amount;
 *         accounts.set(id, balance);
 *         return balance;
 *       },
 *     },
 *   });
 * await client.for(bank).send('deposit', { id: 'ann', amount: 10 });
 */
export function defineMachine<
  Types extends CollectionTypes,
  Commands extends CommandFunctions<Collections<Types>>,
  Queries extends QueryFunctions<ReadonlyCollections<Types>>,
>(definition: CollectionMachineDefinition<Types, Commands, Queries>): TypedMachine<Commands, Queries>;
/**
 * Makes a state machine from plain functions and one JavaScript value as its state, **for states of up to about 10 MB**.
 * Each snapshot encodes the whole state at once, and the node does nothing else meanwhile: about 0.1 s for 10 MB, a
 * second or more for 100 MB. From 10 MB on, the node's log contains a warning. Use collections for larger states.
 *
 * @throws TypeError if something is missing or wrong; also if the initial state cannot be saved and loaded
 *
 * @example
 * const counters = defineMachine({
 *   name: 'counters',
 *   version: 1,
 *   initial: () => ({ total: 0 }),
 *   apply(state, by: number) {
 *     if (!Number.isSafeInteger(by)) throw new CommandError('Not a whole number.');
 *     return (state.total += by);
 *   },
 *   query: (state) => state.total,
 * });
 */
export function defineMachine<State, Command = unknown, Query = unknown, Result = unknown, Answer = unknown>(
  definition: MachineDefinition<State, Command, Query, Result, Answer>,
): StateMachine;
export function defineMachine(definition: unknown): StateMachine {
  if (typeof definition !== 'object' || definition === null)
    throw invalid('Give a definition: { name, collections, commands, queries }.');
  if ('collections' in definition)
    return new CollectionMachine(checkDefinition(definition as GivenDefinition));
  return defineWholeState(definition as MachineDefinition<unknown, unknown, unknown, unknown, unknown>);
}

/** @internal */
export type GivenDefinition = Partial<CollectionDefinition> & Pick<CollectionDefinition, 'name'>;

/** @internal */
export function checkDefinition(given: GivenDefinition): CollectionDefinition {
  const { name, version = 1, oldestVersion, collections, commands, queries = {}, waits = {} } = given;
  const { makesRoom, dueMs, tick } = given;
  const fault = faultOfName({ name, version, oldestVersion });
  if (fault !== null) throw invalid(fault);
  if (!isPlainObject(collections)) throw invalid('Give collections as { name: collection() }.');
  for (const [kind, calls] of Object.entries({ commands, queries })) {
    if (!isPlainObject(calls)) throw invalid(`Give ${kind} as { name: function }.`);
    for (const [call, run] of Object.entries(calls)) assertSynchronous(call, run);
  }
  if (makesRoom !== undefined && !Array.isArray(makesRoom))
    throw invalid('Give makesRoom as a list of commands.');
  for (const command of (makesRoom ?? []) as readonly string[])
    if (!Object.hasOwn(commands!, command))
      throw invalid(`makesRoom: there is no command ${JSON.stringify(command)}.`);
  if (!isPlainObject(waits)) throw invalid('Give waits as { query: function }.');
  for (const [query, waitMs] of Object.entries(waits)) {
    if (!Object.hasOwn(queries, query)) throw invalid(`waits: there is no query ${JSON.stringify(query)}.`);
    assertSynchronous(query, waitMs);
  }
  assertTimers(given);
  return {
    name,
    version,
    oldestVersion,
    collections,
    commands: commands!,
    queries,
    waits,
    makesRoom,
    dueMs,
    tick,
  };
}

function defineWholeState<State, Command, Query, Result, Answer>(
  definition: MachineDefinition<State, Command, Query, Result, Answer>,
): StateMachine {
  const fault = faultOfName(definition);
  if (fault !== null) throw invalid(fault);
  for (const name of ['initial', 'apply', 'query'] as const) assertSynchronous(name, definition[name]);
  if (definition.makesRoom !== undefined) assertSynchronous('makesRoom', definition.makesRoom);
  assertTimers(definition);
  const machine = new WholeStateMachine(definition);
  machine.tryOut();
  return machine;
}

function assertTimers(definition: { readonly dueMs?: unknown; readonly tick?: unknown }): void {
  if (definition.dueMs === undefined && definition.tick === undefined) return;
  for (const name of ['dueMs', 'tick'] as const) assertSynchronous(name, definition[name]);
}

/**
 * Refuses anything but a plain function. The first call of an async function would stop the node, so refuse it now.
 * Async functions and generators have a type tag of their own.
 */
function assertSynchronous(name: string, given: unknown): void {
  if (typeof given !== 'function') throw invalid(`A machine needs ${name}().`);
  if (Object.prototype.toString.call(given) !== '[object Function]')
    throw invalid(`${name}() must answer at once: it can be neither async nor a generator.`);
}

function invalid(fault: string): TypeError {
  return badArgument(new TypeError(fault));
}
