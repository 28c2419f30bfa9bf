import { Status } from '../../../../protocol/constants.ts';
import { decodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { describedByRequest } from '../../../client/calls/request-body.ts';
import { machineError } from '../../../machine/shared/answer-value.ts';

const NO_STACK = 'the stack does not exist';

/** Returns the error for an answer to `[op, name, …]`. The answer does not repeat the name, so the client adds it. */
export function stackError(status: number, bytes: Uint8Array, start: number, end: number): Error {
  const error = machineError(status, bytes, start, end, NO_STACK);
  if (status !== Status.notFound || error.message !== NO_STACK) return error;
  return describedByRequest(error, (body) => {
    const [, name] = decodeValue(body) as unknown[];
    return typeof name === 'string' ? `stack ${JSON.stringify(name)} does not exist` : NO_STACK;
  });
}
