import { formatAddress, isLoopback, parseAddress } from '../../protocol/address.ts';
import {
  type ListeningPort,
  misfit,
  type Named,
  newCertificate,
  openPort,
} from '../node/peers/security-findings.ts';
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
    'so many clients will reject the certificate. Set --client-address to a name in the certificate, ' +
    `or issue a new certificate: ${newCertificate(names.hosts, id, host)}`;
  return [misfit('client', 'warning', message, host)];
}

/** Reports a client port that lacks TLS or identities and can be reached from other hosts. */
export function aboutOpenClientPort(
  { host, port }: ListeningPort,
  { hasTls, hasAuth }: { readonly hasTls: boolean; readonly hasAuth: boolean },
): Finding[] {
  if (isLoopback(host) || (hasTls && hasAuth)) return [];
  const where = `the client port, ${formatAddress(host, port)}, is open to the network without`;
  if (hasAuth)
    return [openPort('clients', `${where} TLS: anyone on the network path can read the data. Add --certs`)];
  const missing = hasTls ? 'logins' : 'logins and TLS';
  const remedy = hasTls ? 'Add --auth' : 'Add --auth and --certs';
  const text = `${where} ${missing}: anyone who can reach this port can read and change all data. ${remedy}`;
  return [openPort('clients', text)];
}
