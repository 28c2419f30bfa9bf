import { CordwoodError } from '../../../../protocol/errors.ts';
import { declaredOperation } from '../../../../protocol/operations/operation.ts';
import { headerBytes, msgpackEnd, opOf, strLength } from '../../../bytes/msgpack-in-place.ts';
import { withFault } from '../../../client/whose-fault.ts';
import { decodePlain } from '../../../machine/shared/answer-value.ts';

const HANDLES: Readonly<Record<string, string>> = {
  maps: 'map',
  counters: 'counter',
  stacks: 'stack',
  queues: 'queue',
};
/** The operations that the handles of a transaction have under the same name. */
const METHODS: readonly string[] = ['put', 'delete', 'add', 'push', 'pop', 'move', 'trim', 'clear', 'cancel'];
const OTHER_WAYS = 'give it an idempotencyKey, or set independent: true if it is safe to repeat';

/** Returns the error for a write through the client inside the function of one of its transactions. */
export function writeInFunction(command: Uint8Array): CordwoodError {
  const form = formInTransaction(command);
  return refusal(
    'a write through the client inside the function of a transaction would be repeated in each attempt, so it did not run, ' +
      `and the transaction fails. ${form === null ? 'Make the change through tx if that has such a method' : `Write ${form} instead`}. ` +
      `Otherwise make the write after the transaction, ${OTHER_WAYS}`,
  );
}

/** Returns the error for a transaction with changes inside another. */
export function nestedTransaction(): CordwoodError {
  return refusal(
    'client.transaction, or a change of a workflow run, inside the function of a transaction would be committed in each attempt, ' +
      'so it has changed nothing, and the outer transaction fails. Pass tx to the inner function, or use tx.workflow(…). ' +
      `Otherwise call it after the outer transaction, ${OTHER_WAYS}`,
  );
}

/** Returns the error for a transaction inside another whose key is no protection. */
export function nestedWithNewKey(): CordwoodError {
  return new CordwoodError(
    'UNSUPPORTED',
    'client.transaction was called inside a transaction that had to run again, and with a different idempotencyKey than in ' +
      'the previous attempt. The outer transaction has changed nothing, but the inner one may have been committed once, in an ' +
      'earlier attempt. Pass tx to the inner function instead, or set independent: true on the inner transaction if it is safe ' +
      'to repeat',
    { outcome: 'unknown' },
  );
}

function refusal(message: string): CordwoodError {
  return withFault('program', new CordwoodError('UNSUPPORTED', message));
}

/** Returns a call such as `tx.queue("mail").push(…)`; null if a transaction has none for this command. */
function formInTransaction(command: Uint8Array): string | null {
  const { length } = command;
  const operation = length === 0 ? undefined : declaredOperation(opOf(command, 0, length));
  const handle = operation && HANDLES[operation.table.keeps];
  if (operation === undefined || handle === undefined) return null;
  if (operation.name === 'ack') return 'tx.ack(job)';
  const method = operation.name === 'pushMany' ? 'push' : operation.name;
  const at = msgpackEnd(command, headerBytes(command[0]!), length, 0);
  if (!METHODS.includes(method) || at < 0 || at >= length || strLength(command, at, length) < 0) return null;
  const name = decodePlain(command, at, msgpackEnd(command, at, length, 0));
  return `tx.${handle}(${JSON.stringify(name)}).${method}(…)`;
}
