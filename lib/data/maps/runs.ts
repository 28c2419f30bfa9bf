import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { type Field, fieldsOf } from '../../../protocol/operations/fields.ts';
import type { Fields, Result } from '../../../protocol/operations/operation.ts';
import { withKeyAdvice } from '../../client/calls/keyed-refusal.ts';
import type { Client } from '../../client/client.ts';
import { AS_GIVEN, contentOfMember, eachStep, lengthOf } from '../../operations/encoded-steps.ts';
import { malformed } from '../../operations/operation-request.ts';
import { resultOf, type RunOptions, sendBody } from '../../operations/run-operation.ts';
import { type MapTransaction, writeTransaction } from './client/map-codec.ts';
import { Maps, MAX_TRANSACTION_STEPS, TOO_MANY_STEPS } from './operations.ts';

export async function transact(client: Client, fields: Fields, call: RunOptions): Promise<Result | null> {
  const answer = await sendBody(client, Maps.transact, commandOf(fields), call);
  try {
    return resultOf(Maps.transact, fields, answer);
  } catch (error) {
    throw call.idempotencyKey === undefined ? error : withKeyAdvice(error);
  }
}

/** A separate function, so that the steps can be garbage-collected while the command waits for its answer. */
function commandOf(fields: Fields): Uint8Array {
  const [conditions, changes] = Maps.transact.sends;
  // The machine would refuse too many steps as well, but only after this node had allocated objects for all
  // of them.
  if (lengthOf(fields['conditions'] ?? []) + lengthOf(fields['changes'] ?? []) > MAX_TRANSACTION_STEPS)
    throw new CordwoodError('BAD_COMMAND', TOO_MANY_STEPS);
  const transaction = {
    conditions: stepsOf(fields, conditions!),
    changes: stepsOf(fields, changes!),
    ifLock: fields['ifLock'],
  } as MapTransaction;
  const body = new ByteWriter(256);
  try {
    writeTransaction(body, '', transaction, AS_GIVEN);
  } catch (error) {
    throw error instanceof TypeError ? malformed(error.message) : error;
  }
  return body.take();
}

function stepsOf(fields: Fields, { name, of }: Field): unknown[] {
  const known = new Map(fieldsOf(of).map((field) => [field.name, field]));
  const steps = name in fields ? fields[name] : [];
  if (lengthOf(steps) < 0) throw malformed(`"${name}" must be a list`);
  return Array.from(eachStep(steps), (step) => {
    if (typeof step !== 'object' || step === null || !('map' in step) || !('key' in step))
      throw malformed(`each of the "${name}" needs a "map" and a "key"`);
    const checked: Record<string, unknown> = {};
    for (const member of Object.keys(step)) {
      const field = known.get(member);
      if (field === undefined)
        throw malformed(`"${name}" take ${[...known.keys()].join(', ')}, and nothing else`);
      checked[member] = contentOfMember(field, (step as Fields)[member]);
    }
    return checked;
  });
}
