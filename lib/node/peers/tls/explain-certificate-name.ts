import { isLoopback, parseAddress } from '../../../../protocol/address.ts';
import type { Certificates } from '../../../transport/certificates/read-certificates.ts';
import { isFor } from '../../../transport/tls/peer-tls.ts';
import { shellCommand } from '../../../util/text.ts';
import type { Finding } from '../../../util/finding.ts';

type Named = Pick<Certificates, 'leaf' | 'names' | 'origin'>;

/** Reports a certificate that the other nodes do not accept from node `id`, or that lacks the address that they use. */
export function aboutNodeName({ leaf, names, origin }: Named, id: number, peerAddress: string): Finding[] {
  const { host } = parseAddress(peerAddress);
  const remedy = newCertificate(names.hosts, id, host);
  if (names.nodeId !== null && names.nodeId !== id) {
    const text = `${origin} is the certificate of node ${names.nodeId}, and this is node ${id}: the other nodes refuse it`;
    return [misfit('peer', 'warning', `${text}. Give each node its own, or make one: ${remedy}`, host)];
  }
  if (isFor(leaf, host)) return [];
  const text = `${origin} does not name ${host}, where the other nodes reach this one`;
  return names.nodeId === id
    ? [misfit('peer', 'info', `${text}; they accept it for its node number. To add it: ${remedy}`, host)]
    : [misfit('peer', 'warning', `${text}: they refuse it. Make one that does: ${remedy}`, host)];
}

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
    `${origin} does not name ${host}, where clients are told to reach this node, but ${known}: many of them refuse ` +
    `it. Set --client-address to a name in it, or make one that fits: ${newCertificate(names.hosts, id, host)}`;
  return [misfit('client', 'warning', message, host)];
}

function misfit(
  port: 'peer' | 'client',
  severity: Finding['severity'],
  message: string,
  host: string,
): Finding {
  const topic = port === 'peer' ? 'node' : 'clients';
  return { topic, code: 'CERT_NAME', severity, message, data: { port, host } };
}

/** Returns the command for a certificate that also names `host`. The command itself adds the loopback addresses. */
function newCertificate(hosts: readonly string[], id: number, host: string): string {
  const others = hosts.filter((known) => !isLoopback(known) && !known.includes('*'));
  return shellCommand('cordwood', 'cert', 'node', 'DIR', id, ...new Set([...others, host]));
}
