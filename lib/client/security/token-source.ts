import { MAX_TOKEN_LENGTH } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { unquoted } from '../../util/text.ts';
import { inOwnContext } from '../../util/own-context.ts';
import { sharedFiles } from './shared-files.ts';

/** Returns the token for a new connection. */
export type TokenSource = () => Promise<string>;

/** A token, or a function that is called for each connection and returns it. */
export type TokenOption = string | (() => string | Promise<string>);

/**
 * Returns the source of a client's tokens; null if it has none. The client asks for a token for each connection,
 * because it may be replaced while the client runs.
 */
export function tokenSource(
  token: TokenOption | undefined,
  tokenFile: string | undefined,
): TokenSource | null {
  if (token !== undefined && tokenFile !== undefined)
    throw new CordwoodError('BAD_OPTION', 'give token or tokenFile, not both');
  if (tokenFile !== undefined) return () => tokenIn(tokenFile);
  if (token === undefined) return null;
  return inOwnContext(async () => checked(typeof token === 'string' ? token : await token(), 'token'));
}

async function tokenIn(path: string): Promise<string> {
  const file = await sharedFiles.read(path);
  return checked(file.text, path);
}

/** @throws CordwoodError `BAD_OPTION`. The message must not show the text, which is a secret. */
function checked(text: unknown, origin: string): string {
  const token = typeof text === 'string' ? unquoted(text) : '';
  if (token !== '' && token.length <= MAX_TOKEN_LENGTH && /^[\x21-\x7e]+$/.test(token)) return token;
  throw new CordwoodError(
    'BAD_OPTION',
    `${origin} must contain one token, as cordwood token new prints it: up to ${MAX_TOKEN_LENGTH} letters, digits and symbols`,
  );
}
