import { decodeErrorBody } from '../../../protocol/client/client-codec.ts';
import { CordwoodError, type ErrorCode, knownCode } from '../../../protocol/errors.ts';

/** Connection errors that would come again at every further try. */
export const lasting: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'INCOMPATIBLE_VERSION',
  'UNAUTHORIZED',
  'UNAUTHENTICATED',
  'BAD_CERTIFICATE',
  'BAD_OPTION',
  'PROTOCOL_ERROR',
  'TOO_LARGE',
]);

/** Returns the error that an error frame describes. */
export function toldError(address: string, bytes: Uint8Array, at: number, end: number): CordwoodError {
  const { code, message } = decodeErrorBody(bytes, at, end);
  return new CordwoodError(
    knownCode(code) ?? 'PROTOCOL_ERROR',
    `${address} closed the connection: ${message}`,
  );
}

/** Returns the error for a channel that has ended. Errors in the TLS settings keep their code. */
export function lostError(address: string, cause: Error | undefined, keepsCode: boolean): CordwoodError {
  if (keepsCode && CordwoodError.is(cause)) return cause;
  return new CordwoodError('CONNECTION_LOST', `connection to ${address} lost: ${reasonOf(cause)}`, { cause });
}

/** Returns the error for bytes that cannot be read. Before the welcome, they may come from a server of another kind. */
export function unreadableError(address: string, cause: unknown, first: Uint8Array | null): CordwoodError {
  // A TLS alert begins with these bytes. Its length field looks like that of a large frame.
  if (first !== null && first[0] === 0x15 && first[1] === 3)
    return new CordwoodError('PROTOCOL_ERROR', `${address} requires TLS: connect with https:// or tls`);
  // The text "HTTP" also looks like the length of a large frame.
  const foreign = first !== null && CordwoodError.is(cause) && cause.code === 'TOO_LARGE';
  if (CordwoodError.is(cause) && !foreign) return cause;
  return new CordwoodError(
    'PROTOCOL_ERROR',
    `the responses from ${address} cannot be decoded${foreign ? ': is it the client port of a node?' : ''}`,
    foreign ? {} : { cause },
  );
}

/**
 * Returns the reason why a connection ended, as the system's error code if there is one. It is for lists that already
 * name the address.
 */
export function whyEnded({ message, cause }: CordwoodError): string {
  return cause instanceof Error ? ((cause as NodeJS.ErrnoException).code ?? cause.message) : message;
}

function reasonOf(error: Error | undefined): string {
  if (error === undefined) return 'closed by the remote side';
  // An AggregateError of several failed addresses has an empty message.
  return error.message !== '' ? error.message : ((error as NodeJS.ErrnoException).code ?? error.name);
}
