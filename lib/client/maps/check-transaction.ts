import { badArgument } from '../../../protocol/errors.ts';
import { assertKnown } from '../../util/check-options.ts';
import type { MapTransaction } from './map-codec.ts';

const TRANSACTION = ['conditions', 'changes', 'ifLock'];
/** Fields of entries and events have no effect in a change or a condition, but programs make these from such objects. */
const OF_ENTRIES = ['map', 'key', 'value', 'revision', 'endMs', 'type'];
const CHANGE = [...OF_ENTRIES, 'ttlMs', 'delete'];

/**
 * Refuses misspelt fields. Without this, a transaction with `condition` instead of `conditions` would change the data
 * whatever is in it.
 *
 * @throws CordwoodError `BAD_OPTION`
 */
export function checkTransaction(transaction: MapTransaction): void {
  assertKnown(transaction, TRANSACTION);
  transaction.conditions?.forEach((condition, i) => {
    assertKnown(condition, OF_ENTRIES, `conditions[${i}].`);
  });
  const changes: unknown = transaction.changes;
  if (!Array.isArray(changes)) throw badArgument(new TypeError('changes must be a list'));
  transaction.changes.forEach((change, i) => {
    assertKnown(change, CHANGE, `changes[${i}].`);
  });
}
