import { Status } from '../../../../protocol/constants.ts';
import { decodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import type { Answer } from '../../../client/index.ts';
import { machineError } from '../../../machine/shared/answer-value.ts';
import { arrayItems } from '../../../operations/encoded-value.ts';

/** Returns the body of an answer with the status `ok`. Throws the error of any other status. */
export function resultOf({ status, body }: Answer): Uint8Array {
  if (status === Status.ok) return body;
  throw machineError(status, body, 0, body.length);
}

/** Returns the elements of a result that is an array, as views on its bytes. */
export function partsOf(answer: Answer): Uint8Array[] {
  return arrayItems(resultOf(answer));
}

export function numberOf(part: Uint8Array | undefined): number {
  return Number(decodeValue(part!));
}
