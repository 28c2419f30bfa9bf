import { badArgument } from '../../../../protocol/errors.ts';
import { adviceFor, cannotObey, warnIgnored } from '../../../client/calls/check-call.ts';
import { shown } from '../../../util/check-options.ts';
import type { Attempt } from './attempt.ts';

/** A change that ignored one of these would do something else. Any `if…` is a condition, also if it is misspelt. */
const DECISIVE = /^(if[A-Z_]|(revision|ttlMs|keepTtl|prefix|after|before|limit)$)/;
/** A read that ignored one of these would answer another question. */
const NARROWING = ['prefix', 'after', 'before', 'limit'];
const OF_TRANSACTION = 'a transaction has one set of options, the second argument of client.transaction';

/** Warns of the options of a read, which takes none. */
export function checkReadOptions(options: unknown, isOfRange = false): void {
  for (const name of namesIn(options)) {
    if (isOfRange && NARROWING.includes(name)) throw cannotObey(name, 'use it with list');
    warnIgnored(name, OF_TRANSACTION);
  }
}

/**
 * Checks the options of a change that are not `obeyed`. It refuses those that matter, and warns of the others: programs give
 * one object to all their calls.
 *
 * @throws TypeError `BAD_OPTION`
 */
export function checkChangeOptions(
  { hasKey }: Attempt,
  options: unknown,
  obeyed: readonly string[] = [],
): void {
  if (typeof options === 'string')
    throw badArgument(new TypeError(`the options must be an object, not ${shown(options)}`));
  for (const name of namesIn(options)) {
    if (obeyed.includes(name)) continue;
    if (name === 'idempotencyKey' && !hasKey) throw cannotObey(name, OF_TRANSACTION);
    if (name === 'ifLock') throw cannotObey(name, 'use tx.requireLock');
    if (DECISIVE.test(name))
      throw cannotObey(name, `in a transaction, this method takes ${obeyed.join(' and ') || 'no options'}`);
    warnIgnored(name, OF_TRANSACTION);
  }
}

/** Like `checkChangeOptions`, for a change that leaves nothing that could expire. */
export function checkRemovalOptions(attempt: Attempt, options: unknown, obeyed?: readonly string[]): void {
  const hasTtl = namesIn(options).includes('ttlMs');
  if (hasTtl) warnIgnored('ttlMs', adviceFor('ttlMs'));
  checkChangeOptions(attempt, hasTtl ? { ...(options as object), ttlMs: undefined } : options, obeyed);
}

/** A null lock is no absent condition: it may be one that could not be acquired. */
function isAbsent(name: string, value: unknown): boolean {
  return value === undefined || (value === null && name !== 'ifLock');
}

const NONE: readonly string[] = [];

/** A number has no effect, because `keys.forEach(map.delete, map)` passes the index of each key. */
function namesIn(options: unknown): readonly string[] {
  if (typeof options !== 'object' || options === null) return NONE;
  return Object.entries(options).flatMap(([name, value]) => (isAbsent(name, value) ? [] : name));
}
