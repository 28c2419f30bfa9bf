import type { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { Status } from '../../../../protocol/constants.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { withFaultOf } from '../../../client/whose-fault.ts';
import type { Fields, Operation } from '../../../../protocol/operations/operation.ts';
import {
  arrayLength,
  headerBytes,
  msgpackEnd,
  readUint,
  writeArrayHeader,
} from '../../../bytes/msgpack-in-place.ts';
import { decodePlain, machineError } from '../../../machine/shared/answer-value.ts';
import { AS_BYTES, type ValueCodec, writeRequest } from '../../../machine/shared/operation-codec.ts';

/** A condition or a change of a transaction. A class, for the reason given at `shortLivedArray`. */
export class Step {
  readonly operation: Operation;
  readonly fields: Fields;
  /** Writes it faster than its table can. */
  readonly write?: ((out: ByteWriter, fields: Fields) => void) | undefined;

  constructor(operation: Operation, fields: Fields, write?: Step['write']) {
    this.operation = operation;
    this.fields = fields;
    this.write = write;
  }
}

/** What a step is called in requests and messages: `maps.put`. */
export function nameOfStep({ table, name }: Operation): string {
  return `${table.keeps}.${name}`;
}

/** Writes steps as an array of their commands or queries. */
export function writeSteps(out: ByteWriter, steps: readonly Step[], codec: ValueCodec = AS_BYTES): void {
  writeArrayHeader(out, steps.length);
  for (const { operation, fields, write } of steps) {
    if (write === undefined) writeRequest(out, operation, fields, codec);
    else write(out, fields);
  }
}

/** Whether one of the changes needs a higher level than the first one of transactions. */
export function hasNewSteps(changes: readonly Step[]): boolean {
  for (const { operation, fields, write } of changes)
    if (write === undefined && (operation.inTransactionsSince ?? fields['keepTtl']) !== undefined)
      return true;
  return false;
}

/** Why a transaction has changed nothing. */
export interface Refusal {
  /** The place of the step that was refused, the conditions first; −1 if it concerns the whole. */
  readonly index: number;
  readonly error: CordwoodError;
  /** Whether the condition was not checked, because another transaction has the next turn. */
  readonly isReserved?: boolean;
}

const NO_TRANSACTIONS = 'the cluster does not support transactions: pass new TransactionPart() to combine()';

/** Reads an answer that is not `ok`. `steps` are the conditions and then the changes. */
export function readRefusal(
  status: number,
  bytes: Uint8Array,
  start: number,
  end: number,
  steps: readonly Step[],
): Refusal {
  const whole = status === Status.badCommand ? decodePlain(bytes, start, end) : null;
  if (whole === 'Unknown operation.')
    return { index: -1, error: new CordwoodError('UNSUPPORTED', NO_TRANSACTIONS) };
  const indexAt = start + headerBytes(bytes[start]!);
  const index = arrayLength(bytes, start, end) === 2 ? readUint(bytes, indexAt, end) : -1;
  const step = steps[index];
  if (step === undefined) return { index: -1, error: machineError(status, bytes, start, end) };
  const bodyAt = msgpackEnd(bytes, indexAt, end, 0);
  const { code, message } = machineError(status, bytes, bodyAt, end);
  const error = new CordwoodError(code, `the transaction has changed nothing: ${describe(step)}: ${message}`);
  const body = decodePlain(bytes, bodyAt, end);
  return {
    index,
    error: withFaultOf(step.operation, error),
    isReserved: Array.isArray(body) && body[0] === 'reserved',
  };
}

/** Names a step and what it concerns: `maps.expect "stock" "apple"`. */
export function describe({ operation, fields: { name, key } }: Step): string {
  const targets = [name, key].filter((one) => typeof one === 'string').map((one) => JSON.stringify(one));
  return [nameOfStep(operation), ...targets].join(' ');
}

/**
 * Checks the answer of a commit, see `TransactionPart`.
 *
 * @throws CordwoodError `OUTCOME_UNKNOWN` if only some of the changes were made
 */
export function assertWhole(bytes: Uint8Array, start: number, end: number): void {
  if (readUint(bytes, start + 1, end) !== 0) return;
  throw new CordwoodError(
    'OUTCOME_UNKNOWN',
    'only a part of the transaction was applied: a data type refused a change that its dryRun had accepted, which is a bug',
  );
}
