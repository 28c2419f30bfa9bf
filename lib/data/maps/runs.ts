import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { type Field, fieldsOf } from '../../../protocol/operations/fields.ts';
import type { Fields, Result } from '../../../protocol/operations/operation.ts';
import { withKeyAdvice } from '../../client/calls/keyed-refusal.ts';
import type { Client } from '../../client/client.ts';
import { malformed } from '../../operations/operation-request.ts';
import { resultOf, type RunOptions, sendBody } from '../../operations/run-operation.ts';
import { type MapTransaction, writeTransaction } from './client/map-codec.ts';
import { Maps } from './operations.ts';

export async function transact(client: Client, fields: Fields, call: RunOptions): Promise<Result | null> {
  const [conditions, changes] = Maps.transact.sends;
  const transaction = {
    conditions: stepsOf(fields, conditions!),
    changes: stepsOf(fields, changes!),
    ifLock: fields['ifLock'],
  } as MapTransaction;
  const body = new ByteWriter(256);
  try {
    writeTransaction(body, '', transaction);
  } catch (error) {
    throw error instanceof TypeError ? malformed(error.message) : error;
  }
  const answer = await sendBody(client, Maps.transact, body.take(), call);
  try {
    return resultOf(Maps.transact, fields, answer);
  } catch (error) {
    throw call.idempotencyKey === undefined ? error : withKeyAdvice(error);
  }
}

function stepsOf(fields: Fields, { name, of }: Field): unknown[] {
  const known = fieldsOf(of).map((field) => field.name);
  const steps = name in fields ? fields[name] : [];
  if (!Array.isArray(steps)) throw malformed(`"${name}" must be a list`);
  for (const step of steps as unknown[]) {
    if (typeof step !== 'object' || step === null || !('map' in step) || !('key' in step))
      throw malformed(`each of the "${name}" needs a "map" and a "key"`);
    if (Object.keys(step).some((field) => !known.includes(field)))
      throw malformed(`"${name}" take ${known.join(', ')}, and nothing else`);
  }
  return steps;
}
