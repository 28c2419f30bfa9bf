import { randomBytes } from 'node:crypto';
import { badArgument } from '../../../protocol/errors.ts';
import { type Runtime, systemRuntime } from '../../util/runtime.ts';
import { WORKER_ID_PATTERN } from '../locks/worker-lock.ts';

/*
 * The names that the workers of a stack use. Workers of different versions recover each other's values by these names, so
 * their form can never change.
 */

const ID_BYTES = 12;
const ID_PREFIX = 'w-';
const TAKEN_NAME = new RegExp(`^(.+)/taken/(${WORKER_ID_PATTERN})/(0|[1-9]\\d{0,15})$`, 's');
const LOCK_NAME = new RegExp(`^(.+)/workers/(${WORKER_ID_PATTERN})$`, 's');
const FAILED_SUFFIX = '/failed';
/** The length of `ID/`. */
const ID_PART_BYTES = ID_PREFIX.length + 2 * ID_BYTES + 1;
const [SLASH, ZERO, NINE] = [0x2f, 0x30, 0x39];

/** With `/workers/` and an ID, this gives the longest name of a lock. */
export const MAX_WORKED_NAME_BYTES = 220;

/** The parts of `NAME/taken/ID/SERIAL`. */
export interface TakenName {
  readonly stack: string;
  readonly workerId: string;
  readonly serial: number;
}

/** Returns null unless `name` has exactly the form of a stack on which a worker keeps a value. */
export function parseTakenName(name: string): TakenName | null {
  // The expression takes several times as long to refuse a name.
  const parts = name.includes('/taken/') ? TAKEN_NAME.exec(name) : null;
  if (parts === null || !canNameLock(parts[1]!)) return null;
  return { stack: parts[1]!, workerId: parts[2]!, serial: Number(parts[3]) };
}

/** Whether a stack of this name can have workers. */
export function canNameLock(stack: string): boolean {
  return Buffer.byteLength(stack) <= MAX_WORKED_NAME_BYTES && !stack.includes('\0');
}

/** Returns the parts of `NAME/workers/ID`; null for any other name. */
export function parseLockName(name: string): Omit<TakenName, 'serial'> | null {
  const parts = LOCK_NAME.exec(name);
  return parts && { stack: parts[1]!, workerId: parts[2]! };
}

/** Returns the NAME of `NAME/failed`; null for any other name. */
export function parseFailedName(name: string): string | null {
  return name.endsWith(FAILED_SUFFIX) && name !== FAILED_SUFFIX ? name.slice(0, -FAILED_SUFFIX.length) : null;
}

/** Rules out most names that `parseTakenName` and `parseFailedName` would refuse, by a few of `bytes[start, end)`. */
export function mayBeWorkerName(
  bytes: { byteAt(at: number): number },
  start: number,
  end: number,
  lastByte: number,
): boolean {
  if (lastByte < ZERO || lastByte > NINE)
    return end - start > FAILED_SUFFIX.length && bytes.byteAt(end - FAILED_SUFFIX.length) === SLASH;
  let at = end - 1;
  let byte = lastByte;
  while (at - start > ID_PART_BYTES && byte >= ZERO && byte <= NINE) byte = bytes.byteAt(--at);
  return byte === SLASH && bytes.byteAt(at - ID_PART_BYTES) === SLASH;
}

export function failedNameOf(stack: string): string {
  return stack + FAILED_SUFFIX;
}

export function lockPrefixOf(stack: string): string {
  return `${stack}/workers/`;
}

function takenPrefixOf(stack: string): string {
  return `${stack}/taken/`;
}

/** Returns `NAME/taken/` for each stack on which a worker keeps a value, and any other name as it is. */
export function groupNameOf(name: string): string {
  const taken = parseTakenName(name);
  return taken === null ? name : takenPrefixOf(taken.stack);
}

/**
 * Two workers with one ID would delete each other's values. `Math.random` repeats itself in processes that have the same seed, so
 * only a simulation uses the numbers of its runtime.
 */
export function newWorkerId(runtime: Runtime): string {
  if (runtime === systemRuntime) return ID_PREFIX + randomBytes(ID_BYTES).toString('hex');
  const words = Array.from({ length: ID_BYTES / 4 }, () => runtime.random().toString(16).padStart(8, '0'));
  return ID_PREFIX + words.join('');
}

/** The names that belong to the workers of one stack. */
export class WorkerNames {
  readonly stack: string;
  readonly failed: string;
  readonly takenPrefix: string;
  /** Unlike `takenPrefix`, it leaves out most stacks of other kinds of consumers. */
  readonly workersPrefix: string;
  readonly lockPrefix: string;

  /** @throws TypeError, RangeError `BAD_OPTION` if no lock can be named after the stack */
  constructor(stack: string) {
    if (typeof stack !== 'string' || stack === '' || !stack.isWellFormed())
      throw badArgument(new TypeError('the name of a stack must be a well-formed string that is not empty'));
    if (!canNameLock(stack))
      throw badArgument(
        new RangeError(
          `a worker names its lock after its stack, so the stack's name must have at most ${MAX_WORKED_NAME_BYTES} bytes ` +
            `(it has ${Buffer.byteLength(stack)}) and no zero byte: give the stack a shorter name with client.rename()`,
        ),
      );
    this.stack = stack;
    this.failed = failedNameOf(stack);
    this.takenPrefix = takenPrefixOf(stack);
    this.workersPrefix = this.takenPrefix + ID_PREFIX;
    this.lockPrefix = lockPrefixOf(stack);
  }
}
