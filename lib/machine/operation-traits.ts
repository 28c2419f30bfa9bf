import type { Operations } from '../../protocol/operations/operation.ts';
import type { Place } from '../bytes/paging/pool-content.ts';
import type { EmptyAnswer, LargeTake, SpaceUse } from './abilities.ts';
import type { RunTime } from './shared/due-times.ts';
import { type Footprint, footprintOfName } from './write-holds.ts';

/**
 * What the engine must know about an operation before it runs. A wrong answer shows only with a full disk, a lost page or
 * a contended transaction, so no member has a default.
 *
 * `State` is the part's data, which no member may change. `Command` has the fields of the request, which the part has
 * just read from `bytes` and found valid. Both are objects that the part has anyway, so a lookup allocates nothing.
 */
export interface OperationTraits<State, Command> {
  /**
   * `FOOTPRINT`: a command waits for the transactions that have a write hold on these keys. Most footprints need only the
   * name, so this request has not been read, and its bytes may be anything.
   */
  readonly footprint: (
    part: object,
    bytes: Uint8Array,
    start: number,
    end: number,
    command: Command,
  ) => Footprint;

  /** `PREFETCH`: asks for the keys that the request names; null if it names none. */
  readonly prefetch: ((state: State, command: Command, bytes: Uint8Array) => void) | null;

  /**
   * `LossHandling.reads`: reads the other pages that `apply` will certainly read. If one is lost, the leader rejects the
   * command. If the command meets a lost page that was not predicted, all nodes rewind.
   */
  readonly reads: (
    state: State,
    command: Command,
    bytes: Uint8Array,
    runTime: RunTime,
    damage: readonly Place[] | undefined,
  ) => void;

  /** `makesRoom`, if that depends on the fields or the state; null if the operation table has the answer. */
  readonly makesRoom: ((state: State, command: Command, bytes: Uint8Array) => boolean) | null;

  /** `CLASSIFY`: decides whether the command runs while something is full. */
  readonly spaceUse: (state: State, command: Command) => SpaceUse;

  /** `GROWTH`: decides the same for a transaction that has this step. `commandBytes` is the length of the step. */
  readonly growth: (state: State, command: Command, bytes: Uint8Array, commandBytes: number) => number;

  /** `IS_DISPOSABLE`: whether the command stores only cached data, and so is refused first; null if it never does. */
  readonly isCacheWrite: ((command: Command, bytes: Uint8Array) => boolean) | null;

  /**
   * `LossHandling.newIds`: if the command fails in a replay after a loss, this many IDs are skipped, so that later jobs
   * keep theirs. It affects results, so it must never change for a released command.
   */
  readonly newIds: (command: Command) => number;

  /** `SUPPLIES`: how many waiting clients the command will probably serve; null if it never adds to a stock. */
  readonly supplies: ((state: State, command: Command) => number) | null;

  /** Null unless the command removes or leases items, and returns them. */
  readonly takes: TakeTraits<State, Command> | null;
}

/** Describes a command that hands out items. The node counts their size (`TAKEN_BYTES`) towards its memory limit. */
export interface TakeTraits<State, Command> {
  /** Whether a client can wait for an item (`stock`). */
  readonly mayWait: boolean;
  /** `EMPTY_ANSWER`: exactly what `apply` answers if the source exists, but has no item. */
  readonly whenEmpty: EmptyAnswer;
  /** Whether many small items can make a large take. If not, `large` is asked only if `itemBytes > minBytes`. */
  readonly sumsSmallItems: boolean;
  /** `LARGE_TAKE`. `itemBytes` is the estimated size of the next item. */
  readonly large: (state: State, command: Command, itemBytes: number, minBytes: number) => LargeTake | null;
}

type TraitName = keyof OperationTraits<never, never>;

/** The record of a command, in a part that has the abilities for the traits `Names`. */
export type CommandTraits<State, Command, Names extends TraitName> = Pick<
  OperationTraits<State, Command>,
  Names
>;

/** The record of a query. Its footprint matters only if it is a condition of transactions. */
export type QueryTraits<State, Command, Names extends TraitName> = { readonly isQuery: true } & Pick<
  OperationTraits<State, Command>,
  Names & ('footprint' | 'prefetch')
>;

/** The records of a part, by operation number. Each lookup accepts any number, such as the −1 of an invalid request. */
export interface TraitsTable<State, Command, Names extends TraitName> {
  command(op: number): CommandTraits<State, Command, Names> | undefined;
  query(op: number): QueryTraits<State, Command, Names> | undefined;
}

/**
 * Makes the table of a part. It compiles only if each of `numbers` has a complete record.
 *
 * @throws TypeError if a command has the record of a query, or the reverse: the types of `operations` do not tell them apart
 */
export function traitsTable<OpName extends string, State, Command, Names extends TraitName>(
  numbers: Readonly<Record<OpName, number>>,
  operations: Operations<NoInfer<OpName>>,
  records: NoInfer<Record<OpName, CommandTraits<State, Command, Names> | QueryTraits<State, Command, Names>>>,
): TraitsTable<State, Command, Names> {
  const length = Math.max(...Object.values<number>(numbers)) + 1;
  const commands = Array.from<CommandTraits<State, Command, Names> | undefined>({ length });
  const queries = Array.from<QueryTraits<State, Command, Names> | undefined>({ length });
  for (const name of Object.keys(numbers) as OpName[]) {
    const record = records[name];
    const isQuery = operations[name].right !== 'write';
    if (isQuery !== 'isQuery' in record)
      throw new TypeError(`${name} is declared as a ${isQuery ? 'query' : 'command'}, but its traits differ`);
    (isQuery ? queries : commands)[numbers[name]] = record as never;
  }
  // V8 would look up a negative index as a named property, which is slow.
  return {
    command: (op) => (op < 0 ? undefined : commands[op]),
    query: (op) => (op < 0 ? undefined : queries[op]),
  };
}

/* Answers that many records share. */

export const frees = (): SpaceUse => 'frees';
export const adds = (): SpaceUse => 'adds';
export const readsNothing = (): void => undefined;

/** The footprint of a request that concerns only the object named in its first field. */
export const ofFirstName = (part: object, bytes: Uint8Array, start: number, end: number): Footprint =>
  footprintOfName(part, bytes, start, end);
