import { CordwoodError } from '../../protocol/errors.ts';
import { poolsOf } from '../bytes/slab-pool.ts';
import type { MachineCore, StateMachine } from './state-machine.ts';

type Fits = (value: unknown) => boolean;

const isFunction: Fits = (value) => typeof value === 'function';
const isText: Fits = (value) => typeof value === 'string';
const isCheckedWhereUsed: Fits = () => true;
const fieldOf = (value: unknown, name: string): unknown => Reflect.get(Object(value) as object, name);
const listOf =
  (fits: Fits): Fits =>
  (value) =>
    Array.isArray(value) && value.every(fits);

const OF_PARTS = ['ops', 'join', 'stepsOf'] as const;

/** The optional members of a machine or a part, each with a test for its value. What is new goes into `abilities.ts`. */
export const OPTIONAL_MEMBERS: Readonly<
  Record<Exclude<keyof StateMachine, keyof MachineCore | symbol> | (typeof OF_PARTS)[number], Fits>
> = {
  dueMs: isFunction,
  tick: isFunction,
  calendar: (calendar) => isFunction(fieldOf(calendar, 'commandsAt')),
  waitMs: isFunction,
  stock: isFunction,
  heapBytes: isCheckedWhereUsed,
  storedBytes: isCheckedWhereUsed,
  pools: (pools) => Array.isArray(pools) && (pools.length === 0 || poolsOf({ pools }).length > 0),
  unpagedBytes: isCheckedWhereUsed,
  makesRoom: isFunction,
  lookAhead: isFunction,
  dryRun: isFunction,
  isAttempt: isFunction,
  beginAt: isFunction,
  oldestVersion: isCheckedWhereUsed,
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
  ops: isCheckedWhereUsed,
  // A `join` with more than one parameter is an unrelated method of the user's class, such as `join(room,
  // user)`.
  join: (value) => typeof value === 'function' && value.length <= 1,
  stepsOf: isFunction,
};

/**
 * Refuses a machine that uses the name of an optional member for something else, such as `pools` for its database connections.
 *
 * @throws CordwoodError `BAD_OPTION`
 */
export function checkMemberForms(machine: Pick<StateMachine, 'name'>): void {
  const isPart = Array.isArray(peek(machine, 'ops'));
  for (const [name, fits] of Object.entries(OPTIONAL_MEMBERS)) {
    const value = isPart || !OF_PARTS.includes(name as never) ? peek(machine, name) : undefined;
    if (value === undefined || value === null || fits(value)) continue;
    throw new CordwoodError(
      'BAD_OPTION',
      `"${name}" of the machine "${machine.name}" does not match the StateMachine member of that name. ` +
        'If it serves another purpose, rename it.',
    );
  }
}

/** A getter may throw until its machine is in use. */
function peek(machine: object, name: string): unknown {
  try {
    return Reflect.get(machine, name);
  } catch {
    return undefined;
  }
}
