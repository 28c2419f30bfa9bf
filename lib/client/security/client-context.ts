import { createSecureContext, type SecureContext } from 'node:tls';
import { CordwoodError } from '../../../protocol/errors.ts';
import {
  certificatesIn,
  type PemSource,
  readCertificates,
} from '../../transport/certificates/read-certificates.ts';
import { secureOptions } from '../../transport/certificates/secure-options.ts';

/** The files or texts that a client was given. */
export interface ClientPems {
  readonly ca?: PemSource | undefined;
  readonly cert?: PemSource | undefined;
  readonly key?: PemSource | undefined;
}

export interface ClientContext {
  readonly context: SecureContext;
  /** The cluster named in the client's own certificate, if there is one. */
  readonly cluster: string | null;
  /** Whether the client names the authorities that it trusts. */
  readonly hasAuthority: boolean;
}

/** How many are remembered; the most recently used stay. */
const MAX_CONTEXTS = 16;
const contexts = new Map<string, ClientContext>();

/**
 * Returns the context for encrypted connections. Making one takes a millisecond, so clients with the same files share it.
 *
 * @throws CordwoodError `BAD_OPTION` if the texts cannot be used
 */
export function clientContext(pems: ClientPems): ClientContext {
  const key = JSON.stringify([pems.ca, pems.cert, pems.key]);
  const made = contexts.get(key) ?? makeContext(pems);
  // A map keeps the order of insertion.
  contexts.delete(key);
  contexts.set(key, made);
  if (contexts.size > MAX_CONTEXTS) contexts.delete(contexts.keys().next().value!);
  return made;
}

function makeContext({ ca, cert, key }: ClientPems): ClientContext {
  const own = cert === undefined || key === undefined ? null : readCertificates({ cert, key, ca });
  const authorities = ca === undefined ? undefined : certificatesIn(ca).map(String);
  try {
    const context = createSecureContext({
      ...secureOptions('client', { cert: '', key: '', ca: [] }),
      cert: own?.cert,
      key: own?.key,
      // Undefined selects the public authorities.
      ca: authorities,
    });
    return { context, cluster: own?.names.cluster ?? null, hasAuthority: ca !== undefined };
  } catch (cause) {
    const name = ca?.name ?? cert?.name ?? 'tls';
    throw new CordwoodError('BAD_OPTION', `${name} cannot be used for TLS: ${(cause as Error).message}`, {
      cause,
    });
  }
}
