import { Limits, Status } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import type { Fields, Result } from '../../../protocol/operations/operation.ts';
import { arrayLength, headerBytes, msgpackEnd } from '../../bytes/msgpack-in-place.ts';
import type { Answer } from '../../client/client-core.ts';
import type { Client } from '../../client/client.ts';
import { inSlices } from '../../operations/in-slices.ts';
import {
  itemsOf,
  resultOf,
  type RunOptions,
  sendBody,
  sendOperation,
} from '../../operations/run-operation.ts';
import { Stacks, wholeRangeLimit } from './operations.ts';

const EMPTY_ARRAY = Uint8Array.of(0x90);

/** Reads one page of a range, which with `whole` is all of it if possible. */
export async function range(client: Client, fields: Fields, call: RunOptions): Promise<Result | null> {
  const operation = Stacks.range;
  if (fields['whole'] === true) {
    const { name, start = null, stop = null, after = null } = fields;
    const limit = (fields['limit'] as number | undefined) ?? Infinity;
    const body = encodeValue([operation.op, name, start, stop, wholeRangeLimit(limit), after]);
    const page = await pageOf(fields, await sendBody(client, operation, body, call));
    // Version 0.7.0 answers with its largest page, whatever the limit.
    if (itemsOf(operation, page).length <= limit) return page;
  }
  return sendOperation(client, operation, fields, call);
}

/** Like `resultOf` for the answer to a range, `[size, values, next]`, but separates the values without a long pause. */
export async function pageOf(fields: Fields, answer: Answer): Promise<Result> {
  if (answer.status !== Status.ok) return resultOf(Stacks.range, fields, answer)!;
  const { body } = answer;
  const listAt = msgpackEnd(body, headerBytes(body[0]!), body.length, 0);
  let at = listAt + headerBytes(body[listAt]!);
  function* eachValue(): Generator<Uint8Array> {
    for (let left = arrayLength(body, listAt, body.length); left > 0; left--) {
      const start = at;
      at = msgpackEnd(body, at, body.length, Limits.maxValueDepth);
      if (at < 0) throw new CordwoodError('PROTOCOL_ERROR', 'the answer to a range has an invalid value');
      yield body.subarray(start, at);
    }
  }
  const values: Uint8Array[] = [];
  for await (const slice of inSlices(eachValue())) values.push(...slice);
  const withoutValues = Buffer.concat([body.subarray(0, listAt), EMPTY_ARRAY, body.subarray(at)]);
  return { ...resultOf(Stacks.range, fields, { ...answer, body: withoutValues }), values };
}
