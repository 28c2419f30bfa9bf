import type { Place } from '../bytes/paging/pool-content.ts';
import { type Abilities, LOSS } from './abilities.ts';
import type { LossHandling } from './loss-handling.ts';
import type { StateMachine } from './state-machine.ts';

/*
 * Finds the part that implements a member, however deep it lies in combined machines, namespaces and
 * wrappers. The search ends at the first machine that has the member, or that contains no others.
 */

export const CONTENTS: unique symbol = Symbol.for('cordwood.contents');

/** All that a machine says about the others that it contains. */
export interface Contents {
  /** With `onlyActive`, it leaves out parts that the cluster has not activated. */
  children(onlyActive: boolean): Iterable<Child>;
  /** Moves `to` from this machine to the child that gets the request in `bytes[to.start, end)`. */
  route(to: Route, bytes: Uint8Array, end: number): void;
}

/** Any machine or part, as far as it can be asked. */
export type Askable = Partial<Omit<StateMachine, 'apply' | 'query'>> &
  Abilities & { readonly [CONTENTS]?: Contents | undefined };

export type Ability = Exclude<keyof Askable, typeof CONTENTS>;

/** A machine that has the ability `Key`. */
export type Having<Key extends Ability> = Askable & { readonly [K in Key]-?: NonNullable<Askable[K]> };

export interface Child<Machine = Askable> {
  readonly machine: Machine;
  /** Absent outside namespaces. */
  readonly namespace?: string | undefined;
}

/** How far a request has come on its way to a part. */
export interface Route<Machine = Askable> {
  machine: Machine;
  /** Where the request begins for that machine. It ends where the whole does. */
  start: number;
  /** Undefined outside namespaces. */
  namespace: string | undefined;
  /** See `Topics.scope`. */
  scope: number;
  /** Whether to route as `apply` does: to the base in place of a part that is not active. */
  onlyActive: boolean;
}

/** Gets the requests that belong to no child. */
export const NOBODY: Askable = {};

/**
 * One object is reused for all routes, to avoid allocations: a leader routes every command while workers are
 * waiting.
 */
const current: Route = { machine: NOBODY, start: 0, namespace: undefined, scope: 0, onlyActive: false };

function contentsOf(machine: Askable, key: Ability): Contents | undefined {
  const contents = machine[CONTENTS];
  // `in` avoids calling a getter. The property is also read, because a wrapper that is a Proxy may implement
  // only `get`.
  return contents === undefined || key in machine || machine[key] !== undefined ? undefined : contents;
}

/**
 * Follows a request to where the search for `key` ends, whether or not that machine has it. The result is valid until
 * the next request is routed. With `onlyActive`, all replicas come to the same end, also if some lack a part.
 */
export function descend(
  machine: Askable,
  key: Ability,
  bytes: Uint8Array,
  start: number,
  end: number,
  onlyActive = false,
): Route {
  const to = current;
  to.machine = machine;
  to.start = start;
  to.namespace = undefined;
  to.scope = 0;
  to.onlyActive = onlyActive;
  for (let contents; (contents = contentsOf(to.machine, key)) !== undefined;) contents.route(to, bytes, end);
  return to;
}

/** Like `descend`, but returns null if the part that gets the request lacks `key`. */
export function route<Key extends Ability>(
  machine: Askable,
  key: Key,
  bytes: Uint8Array,
  start: number,
  end: number,
  onlyActive = false,
): Route<Having<Key>> | null {
  const to = descend(machine, key, bytes, start, end, onlyActive);
  return to.machine[key] === undefined ? null : (to as Route<Having<Key>>);
}

type Lookup<Further, Answer> = (bytes: Uint8Array, start: number, end: number, further: Further) => Answer;
type FurtherOf<Key extends Ability> = Having<Key>[Key] extends Lookup<infer F, unknown> ? F : never;
type AnswerOf<Key extends Ability> = Having<Key>[Key] extends Lookup<never, infer A> ? A : never;

/** Asks the part that gets the request in `bytes[start, end)` about it. Returns undefined if that part lacks `key`. */
export function ask<Key extends Ability>(
  machine: Askable,
  key: Key,
  bytes: Uint8Array,
  start: number,
  end: number,
  further?: FurtherOf<Key>,
): AnswerOf<Key> | undefined {
  const to = descend(machine, key, bytes, start, end);
  const lookup = to.machine[key] as Lookup<unknown, AnswerOf<Key>> | undefined;
  return lookup?.call(to.machine, bytes, to.start, end, further);
}

/** Like `ask`, for the members of `LOSS` that are about a command. */
export function askLoss<Key extends 'newIds' | 'reads' | 'takesJob'>(
  machine: Askable,
  key: Key,
  bytes: Uint8Array,
  start: number,
  end: number,
  damage?: readonly Place[],
): ReturnType<Required<LossHandling>[Key]> | undefined {
  const to = descend(machine, LOSS, bytes, start, end);
  const lookup = to.machine[LOSS]?.[key] as
    | Lookup<unknown, ReturnType<Required<LossHandling>[Key]>>
    | undefined;
  return lookup?.(bytes, to.start, end, damage);
}

/** Yields each machine at which a search for `key` can end, whether or not it has it. */
export function* endsOf(machine: Askable, key: Ability, onlyActive = false): Generator<Child> {
  const contents = contentsOf(machine, key);
  if (contents === undefined) yield { machine };
  for (const child of contents?.children(onlyActive) ?? []) {
    if (contentsOf(child.machine, key) === undefined) yield child;
    else
      for (const end of endsOf(child.machine, key, onlyActive))
        yield child.namespace === undefined ? end : { ...end, namespace: child.namespace };
  }
}

/**
 * Adds up a figure of the active machines among `endsOf`. A quota reads one for each run of requests, and generators would
 * take several times as long.
 */
export function sumOf(machine: Askable, key: Ability, figureOf: (end: Askable) => number): number {
  const contents = contentsOf(machine, key);
  if (contents === undefined) return figureOf(machine);
  let sum = 0;
  for (const child of contents.children(true)) sum += sumOf(child.machine, key, figureOf);
  return sum;
}

/** Yields each part that has `key`, in all namespaces. */
export function* holdersOf<Key extends Ability>(machine: Askable, key: Key): Generator<Child<Having<Key>>> {
  for (const end of endsOf(machine, key)) if (end.machine[key] !== undefined) yield end as Child<Having<Key>>;
}
