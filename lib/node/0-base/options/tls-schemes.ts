import { asksForTls, isLoopback, parseAddress } from '../../../../protocol/address.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import type { NodeTlsOptions } from './node-options.ts';

/**
 * Refuses a peer address whose scheme means TLS, unless every connection to it will be encrypted.
 *
 * @throws CordwoodError `BAD_OPTION`
 */
export function checkTlsSchemes(
  addresses: readonly (string | undefined)[],
  tls: NodeTlsOptions | undefined,
): void {
  for (const address of addresses) {
    if (address === undefined || !asksForTls(address)) continue;
    const remedy = remedyFor(parseAddress(address, { host: '0.0.0.0', port: 0 }).host, tls);
    if (remedy !== null)
      throw new CordwoodError(
        'BAD_OPTION',
        `the peer address ${address.trim()} asks for TLS, but its traffic could be plaintext: ${remedy}, or omit the scheme`,
      );
  }
}

function remedyFor(host: string, tls: NodeTlsOptions | undefined): string | null {
  if (tls === undefined) return 'add --certs (tls)';
  if (tls.peers === 'allow') return 'remove --peer-tls allow (tls.peers)';
  return isLoopback(host) && tls.loopback !== true ? 'add --peer-tls require-all (tls.loopback)' : null;
}
