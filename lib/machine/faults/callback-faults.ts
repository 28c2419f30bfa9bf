import { UnreadablePage } from '../../bytes/paging/bad-pages.ts';
import { poolsOf } from '../../bytes/slab-pool.ts';
import { InvariantError } from '../../core/invariant.ts';
import { LOSS, NESTED, PACE } from '../abilities.ts';
import { CommandError } from './command-error.ts';
import { isHostError } from './is-host-error.ts';
import { type Askable, CONTENTS } from '../router.ts';
import { thrownText } from '../state-machine.ts';

/*
 * Records the mistakes of a program's callbacks that a node has survived, for its findings. The records are not replicated
 * state, and nothing that replicas must agree on may depend on them.
 */

/** The latest failure of one callback. */
export interface CallbackFault {
  /** The name in the machine's definition, such as `dueMs` or `commands.lend`. */
  readonly callback: string;
  /** What the callback did, as the predicate of a sentence. */
  readonly mistake: string;
  readonly cost: FaultCost;
}

/** `timers`, `slowed` and `overdue` last until the record is cleared. The other two concern a single call. */
export type FaultCost = 'request' | 'ignored' | 'timers' | 'slowed' | 'overdue';

/** An error message may quote a whole command. */
const MAX_MISTAKE_LENGTH = 200;

/** By machine, and then by callback. The records of a machine end with it, as when its namespace is dropped. */
const FAULTS = new WeakMap<object, Map<string, CallbackFault>>();

export function noteFault(machine: object, callback: string, cost: FaultCost, mistake: string): void {
  const faults = FAULTS.get(machine) ?? new Map<string, CallbackFault>();
  FAULTS.set(
    machine,
    faults.set(callback, { callback, cost, mistake: mistake.slice(0, MAX_MISTAKE_LENGTH) }),
  );
}

/** An exception in a callback of a program's machine. */
export interface CallbackException {
  readonly machine: Askable;
  readonly callback: string;
  readonly error: unknown;
  /** The command or query, if there is one. Its bytes are valid only while the listener runs. */
  readonly call: Uint8Array | undefined;
  readonly stopsNode: boolean;
}

/** The simulations that are running in this process. Each picks the exceptions of its own machines. */
export const exceptionListeners: Set<(exception: CallbackException) => void> = new Set();

export function announceException(exception: CallbackException): void {
  for (const listener of exceptionListeners) if (!isBuiltIn(exception.machine)) listener(exception);
}

/** Records an exception, unless the cause is the node's storage, which has findings of its own. */
export function noteThrown(
  machine: Askable,
  callback: string,
  cost: FaultCost,
  error: unknown,
  call?: Uint8Array,
): void {
  if (isOfStorage(machine, error)) return;
  noteFault(machine, callback, cost, `threw ${thrownText(error)}`);
  announceException({ machine, callback, error, call, stopsNode: false });
}

/** Records an exception that a callback has thrown for one request, unless it is the usual way to refuse that request. */
export function noteMistake(
  outer: Askable,
  member: string,
  error: unknown,
  cost: 'ignored' | 'request' = 'ignored',
  call?: Uint8Array,
): void {
  const { machine, callback } = blameOf(error) ?? { machine: outer, callback: member };
  if (!isBuiltIn(machine) && !CommandError.is(error)) noteThrown(machine, callback, cost, error, call);
}

export function clearFault(machine: object, callback: string): void {
  FAULTS.get(machine)?.delete(callback);
}

/** Yields the faults of a machine and of all that it contains. */
export function* faultsIn(machine: Askable): Generator<{ machine: Askable; fault: CallbackFault }> {
  for (const fault of FAULTS.get(machine)?.values() ?? []) yield { machine, fault };
  for (const child of machine[CONTENTS]?.children(true) ?? []) yield* faultsIn(child.machine);
}

export function containsMachine(outer: Askable, inner: Askable): boolean {
  const children = outer[CONTENTS]?.children(true) ?? [];
  return outer === inner || [...children].some(({ machine }) => containsMachine(machine, inner));
}

/** Whether a machine consists of this package's data types. Their failures are not mistakes of the program. */
export function isBuiltIn(machine: Askable): boolean {
  if (machine.isStable !== true) return false;
  if (machine[PACE] !== undefined)
    return [...machine[CONTENTS]!.children(false)].every((child) => isBuiltIn(child.machine));
  return (machine[LOSS] ?? machine[NESTED] ?? machine.pools) !== undefined;
}

/** Whether an error comes from a lack of stack or memory, and may therefore have occurred on this node only. */
export function isExhaustion(error: unknown): boolean {
  return error instanceof RangeError && /call stack|allocation failed|out of memory/i.test(error.message);
}

/**
 * Whether the other replicas may not have got this error. A node that continued after it would apply the log differently
 * from them.
 */
export function isLocalFault(machine: Askable, error: unknown): boolean {
  if (isExhaustion(error) || error instanceof InvariantError || isOfStorage(machine, error)) return true;
  return isHostError(error);
}

function isOfStorage(machine: Askable, error: unknown): boolean {
  return error instanceof UnreadablePage || (poolsOf(machine)[0]?.pager?.failure ?? null) !== null;
}

/** Where in a combined or defined machine an exception came from. */
export interface Blame {
  readonly machine: Askable;
  readonly callback: string;
  /** Whether the callback's writes were rolled back, so that the state is intact. */
  readonly isUndone?: boolean;
}

/** The origin is attached to the error, because the error is all that a wrapper passes on. */
const BLAMES = new WeakMap<object, Blame>();

/** Returns the error to throw. A thrown value that is no object is replaced by one with the same text. */
export function blame(thrown: unknown, origin: Blame): unknown {
  const error = Object(thrown) === thrown ? (thrown as object) : { toString: () => thrownText(thrown) };
  BLAMES.set(error, origin);
  return error;
}

export function blameOf(error: unknown): Blame | undefined {
  return BLAMES.get(error as object);
}

/** Converts a time as a comparison would, because a `StateMachine` in JavaScript may return a `Date` or a numeric string. */
export function timeOf(given: unknown): number {
  return Number(given);
}

/** Reads a size that a machine reports. If the getter fails, the size counts as not reported. */
export function sizeOf(
  machine: Askable,
  member: 'heapBytes' | 'storedBytes' | 'unpagedBytes',
): number | undefined {
  try {
    const bytes: unknown = machine[member] ?? undefined;
    if (bytes === undefined || (typeof bytes === 'number' && !Number.isNaN(bytes))) return bytes;
    noteFault(machine, member, 'ignored', `returned ${thrownText(bytes)}, which is not a number`);
  } catch (error) {
    noteThrown(machine, member, 'ignored', error);
  }
  return undefined;
}

/** See `StateMachine.unpagedBytes`. */
export function unpagedBytesOf(machine: Askable): number {
  return sizeOf(machine, 'unpagedBytes') ?? (machine.pools === undefined ? Infinity : 0);
}
