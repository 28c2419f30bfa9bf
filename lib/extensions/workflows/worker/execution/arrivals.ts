import { encodeValue } from '../../../../../protocol/msgpack/msgpack.ts';
import { decodeOrKeep } from '../../../../machine/shared/answer-value.ts';
import { typed } from '../../../../util/schema-types.ts';
import { sendChecked, type StandardSchema } from '../../../../util/standard-schema.ts';
import { hasCode } from '../../../../data/queues/client/retry-command.ts';

/** Whether a check has rejected the value. Otherwise the schema itself has thrown. */
export function isRefusal(error: unknown): boolean {
  return hasCode(error, 'BAD_OPTION', 'TOO_LARGE');
}

/**
 * Checks an input or an event whose sender did not have the schema, such as a webhook over HTTP. Resolves to the stored
 * form of what the schema has made of it.
 */
export async function checkArrival(schema: StandardSchema, stored: unknown, what: string): Promise<unknown> {
  const check = (value: unknown): Promise<Uint8Array> =>
    sendChecked(schema, [value], what, async ([checked]) => encodeValue(checked));
  // If the check fails, try the original form: storing turns a `URL` into a string, and a missing event value
  // into null.
  const bytes = await check(stored).catch((error: unknown) =>
    check(stored === null ? undefined : typed(schema, stored)).catch(() => Promise.reject(error as Error)),
  );
  return decodeOrKeep(bytes, 0, bytes.length);
}
