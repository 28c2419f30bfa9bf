import { encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { textValue } from '../../../operations/encoded-value.ts';
import { BYTES, contentTypeOf } from '../content-types.ts';
import type { Request } from '../http-request.ts';

/** Returns the value of a request whose whole body is the value, as text or bytes; null if the body is JSON. */
export function wholeValue({ incoming, body }: Pick<Request, 'incoming' | 'body'>): Uint8Array | null {
  const type = contentTypeOf(incoming);
  if (type === BYTES) return encodeValue(body);
  // `curl -T` sends no content type.
  return type === 'text/plain' || type === '' ? textValue(body) : null;
}
