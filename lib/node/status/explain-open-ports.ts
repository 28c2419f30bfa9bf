import { formatAddress, isLoopback } from '../../../protocol/address.ts';
import type { Finding } from '../../util/finding.ts';

/** The address on which a port listens. */
export interface ListeningPort {
  readonly host: string;
  readonly port: number;
}

/** Reports a port for other nodes that has no TLS and can be reached from other machines. */
export function aboutOpenPeerPort({ host, port }: ListeningPort): Finding[] {
  if (isLoopback(host)) return [];
  const text =
    'is open to the network without TLS: anyone who can reach it can pose as a node. Allow only the other nodes there, or ' +
    'start all nodes with --certs (cordwood cert new)';
  return [openPort('node', `the port for other nodes, ${formatAddress(host, port)}, ${text}`, 'peer')];
}

/** Reports a client port that lacks TLS or identities and can be reached from other machines. */
export function aboutOpenClientPort(
  { host, port }: ListeningPort,
  { hasTls, hasAuth }: { readonly hasTls: boolean; readonly hasAuth: boolean },
): Finding[] {
  if (isLoopback(host) || (hasTls && hasAuth)) return [];
  const where = `the client port, ${formatAddress(host, port)}, is open to the network without`;
  if (hasAuth) return [openPort('clients', `${where} TLS: others on the way can read the data. Add --certs`)];
  const missing = hasTls ? 'logins' : 'logins and TLS';
  const remedy = hasTls ? 'Add --auth' : 'Add --auth and --certs';
  const text = `${where} ${missing}: anyone who can reach this port can read and change all data. ${remedy}`;
  return [openPort('clients', text)];
}

/** An update of Cordwood must not change whether a node counts as healthy, so this finding only informs. */
function openPort(topic: Finding['topic'], message: string, port: 'peer' | 'client' = 'client'): Finding {
  return { topic, code: 'OPEN_TO_NETWORK', severity: 'info', message, data: { port } };
}
