import { formatAddress, isLoopback, parseAddress } from '../../protocol/address.ts';
import {
  type ListeningPort,
  misfit,
  type Named,
  newCertificate,
  openPort,
} from '../node/8-api/status/security-findings.ts';
import { isFor } from '../transport/tls/peer-tls.ts';
import type { Finding } from '../util/finding.ts';

/** Reports a certificate that does not name the address at which clients are told to reach node `id`. */
export function aboutClientName(
  { leaf, names, origin }: Named,
  id: number,
  clientAddress: string,
): Finding[] {
  // A program that embeds the node need not set its client address.
  if (clientAddress === '') return [];
  const { host } = parseAddress(clientAddress);
  if (isFor(leaf, host, true)) return [];
  const known = names.hosts.join(', ') || 'no address';
  const message =
    `${origin} does not name ${host}, this node's advertised client address (it covers ${known}), ` +
    'so many clients will reject the certificate. Set --client-address (clientAddress) to a name in the certificate, ' +
    `or issue a new certificate: ${newCertificate(names, id, host)}`;
  return [misfit('client', 'warning', message, host)];
}

/** Reports a client port without TLS if other hosts can reach it. */
export function aboutPlainClientPort({ host, port }: ListeningPort): Finding[] {
  if (isLoopback(host)) return [];
  const text =
    'is open to the network without TLS: anyone on the network path can read the data. Add --certs (tls)';
  return [openPort('clients', `the client port, ${formatAddress(host, port)}, ${text}`)];
}
