import type { ClientOptions } from '../client/options.ts';
import { asksForTls, schemeOf, splitAddresses } from '../../protocol/address.ts';
import { switchOf } from './setting-types.ts';
import { variable } from './variables.ts';
import type { ConnectionOptions } from './cluster-options.ts';
import { UsageError } from './exit-codes.ts';
import { clientList, clusterAddresses } from './addresses.ts';
import { isNamespace, NAMESPACE_FORM } from '../../protocol/namespaces.ts';
import { givenOf } from '../util/check-options.ts';

/** The options that a client needs to connect: addresses, encryption and token. */
export type ConnectOptions = Pick<
  ClientOptions,
  'addresses' | 'tls' | 'token' | 'tokenFile' | 'trustedNetwork' | 'namespace'
>;

/**
 * Returns the connection settings of a command: from its options, or from environment variables.
 *
 * @param target the address in the argument of a command that has one
 */
export function connectOptions(options: ConnectionOptions, target?: string): ConnectOptions {
  const addresses = target === undefined ? clusterAddresses(options.addr) : clientList(target, 'host:port');
  const named = target ?? options.addr ?? variable('CORDWOOD_ADDR') ?? '';
  const namespace = options.namespace ?? variable('CORDWOOD_NAMESPACE');
  if (namespace !== undefined && !isNamespace(namespace))
    throw new UsageError(`the name of a namespace ${NAMESPACE_FORM}`);
  const trusted = variable('CORDWOOD_TRUSTED_NETWORK');
  const trustedNetwork =
    options.trustedNetwork ??
    (trusted === undefined ? undefined : switchOf(trusted, 'CORDWOOD_TRUSTED_NETWORK'));
  return {
    addresses,
    ...tlsOf(options, named),
    ...tokenOf(options),
    ...givenOf({ trustedNetwork, namespace }),
  };
}

function tlsOf(options: ConnectionOptions, addresses: string): Pick<ClientOptions, 'tls'> {
  const list = splitAddresses(addresses);
  const isPlain = list.some((address) => schemeOf(address) === 'http');
  if (isPlain && list.some(asksForTls))
    throw new UsageError('the addresses mix http:// and https://: use one scheme for all');
  const { ca = variable('CORDWOOD_CA'), certs = variable('CORDWOOD_CERTS') } = options;
  const servername = options.tlsServerName ?? variable('CORDWOOD_TLS_SERVER_NAME');
  if ((ca ?? certs ?? servername) === undefined) return list.some(asksForTls) ? { tls: true } : {};
  // The variables apply to all clusters, and this one may have no TLS.
  if (!isPlain) return { tls: { ca, certs, ...givenOf({ servername }) } };
  if ((options.ca ?? options.certs ?? options.tlsServerName) === undefined) return {};
  throw new UsageError(
    '--tls-server-name, --ca and --certs are for encrypted connections: use https:// addresses, or omit these options',
  );
}

function tokenOf({ tokenFile }: ConnectionOptions): Pick<ClientOptions, 'token' | 'tokenFile'> {
  if (tokenFile !== undefined) return { tokenFile };
  const token = variable('CORDWOOD_TOKEN');
  const file = variable('CORDWOOD_TOKEN_FILE');
  if (token !== undefined && file !== undefined)
    throw new UsageError('CORDWOOD_TOKEN and CORDWOOD_TOKEN_FILE are both set: unset one');
  return file === undefined ? { token } : { tokenFile: file };
}
