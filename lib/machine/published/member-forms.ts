import { poolsOf } from '../../bytes/slab-pool.ts';
import type { MachineCore, StateMachine } from '../state-machine.ts';

type Fits = (value: unknown) => boolean;

const isFunction: Fits = (value) => typeof value === 'function';
const isNumber: Fits = (value) => typeof value === 'number';
const isText: Fits = (value) => typeof value === 'string';

export function having(...methods: string[]): Fits {
  return (value) => methods.every((name) => isFunction(fieldOf(value, name)));
}

export function listOf(fits: Fits): (value: unknown) => value is unknown[] {
  return (value): value is unknown[] => Array.isArray(value) && value.every(fits);
}

export function fieldOf(value: unknown, name: string): unknown {
  return (value as Record<string, unknown> | null | undefined)?.[name];
}

/** The members of `MachinePart` that a machine does not have. */
export const OF_PARTS = ['ops', 'join', 'stepsOf'] as const;

/**
 * The optional members that releases have published by name, each with a test for the form of its value. This list is
 * closed: what is new goes into `abilities.ts`.
 */
export const MEMBER_FORMS: Readonly<
  Record<Exclude<keyof StateMachine, keyof MachineCore> | (typeof OF_PARTS)[number], Fits>
> = {
  dueMs: isFunction,
  tick: isFunction,
  calendar: having('commandsAt'),
  waitMs: isFunction,
  stock: isFunction,
  heapBytes: isNumber,
  storedBytes: isNumber,
  pools: (pools) => Array.isArray(pools) && (pools.length === 0 || poolsOf({ pools }).length > 0),
  unpagedBytes: isNumber,
  makesRoom: isFunction,
  lookAhead: isFunction,
  dryRun: isFunction,
  isAttempt: isFunction,
  beginAt: isFunction,
  // A wrong one is refused when the node starts.
  oldestVersion: () => true,
  features: listOf(isText),
  featureOf: isFunction,
  activate: isFunction,
  restoreFeatures: isFunction,
  isStable: (value) => typeof value === 'boolean',
  keeps: listOf(isText),
  calls: listOf((call) => isText(fieldOf(call, 'name')) && isText(fieldOf(call, 'right'))),
  dataTypes: listOf(
    (type) =>
      isText(fieldOf(type, 'name')) &&
      ['part', 'base', 'table'].some((name) => fieldOf(type, name) !== undefined),
  ),
  counts: isFunction,
  // `combine` checks them.
  ops: () => true,
  // One that needs more than the siblings is the class's own, such as `join(room, user)`.
  join: (value) => typeof value === 'function' && value.length <= 1,
  stepsOf: isFunction,
};
