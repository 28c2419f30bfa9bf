/*
 * A `badCommand` response with a reason is still one str: the message, U+001F, and the reason. Clients that know no reasons
 * can therefore still show or search the message, which they could not if the body were a map or an array.
 */

/** In UTF-8, this byte is never part of another character. */
export const REASON_SEPARATOR = 0x1f;
const SEPARATOR = String.fromCharCode(REASON_SEPARATOR);

/** Returns the text of a refusal. A message may quote a caller's input, which must not pass for a reason. */
export function joinReason(message: string, reason?: string): string {
  const plain = message.replaceAll(SEPARATOR, ' ');
  return reason === undefined || reason === '' ? plain : plain + SEPARATOR + reason;
}

/** Takes the text of a refusal apart. */
export function splitReason(text: string): { message: string; reason: string | undefined } {
  const at = text.indexOf(SEPARATOR);
  return at < 0
    ? { message: text, reason: undefined }
    : { message: text.slice(0, at), reason: text.slice(at + 1) };
}

/** Returns the message of an error for an interface that has only a line of text: `[self-trade] message`. */
export function withReason(error: {
  readonly message: string;
  readonly reason?: string | undefined;
}): string {
  return error.reason === undefined ? error.message : `[${error.reason}] ${error.message}`;
}
