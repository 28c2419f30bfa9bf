import path from 'node:path';
import { Option } from 'commander';
import type { NodeTlsOptions } from '../../lib/node/options/node-options.ts';
import { UsageError } from '../command-line/exit-codes.ts';
import type { ServerTlsOptions } from '../../lib/server/index.ts';

/** The value of `--id` for a node whose number is in its data directory, or is assigned if the directory is empty. */
export const AUTO = 'auto';

/** The options of `cordwood start`. */
export interface StartOptions extends PeerTlsArguments, ClientTlsArguments {
  readonly id: number | typeof AUTO;
  readonly cluster: string;
  readonly port: number;
  readonly host: string;
  readonly data?: string;
  readonly takeoverMs?: number;
  readonly clientAddress?: string;
  readonly peerAddress?: string | undefined;
  readonly peerListen?: string;
  readonly clusterName?: string;
  readonly heartbeatMs?: number;
  readonly electionTimeoutMs?: number;
  readonly restMs: number;
  readonly snapshotLogMb?: number;
  readonly maxMemoryMb?: number;
  readonly logAheadMb?: number;
  readonly logLevel: 'debug' | 'info' | 'warn' | 'error' | 'silent';
  readonly logFormat: 'human' | 'json';
  readonly allowHost?: string[];
  readonly auth?: string;
  readonly addressRequests?: number;
  readonly addressKb?: number;
  readonly proxyFrom?: string[];
  readonly httpIdleMs?: number;
  readonly ui?: boolean;
  readonly audit?: string;
  readonly auditWrites?: boolean;
  readonly auditStrict?: boolean;
  readonly statsd?: string;
  readonly statsdPrefix?: string;
  readonly statsdTags?: boolean;
  readonly statsdIntervalMs?: number;
  readonly join?: boolean | undefined;
  readonly priority?: number;
  readonly leaseReads?: boolean;
}

/** The options after the node's number is known. */
export type NumberedOptions = StartOptions & { readonly id: number };

export const PEER_TLS_MODES = ['allow', 'require', 'require-all'] as const;

export interface PeerTlsArguments {
  readonly certs?: string;
  readonly peerTls?: (typeof PEER_TLS_MODES)[number];
}

/** Converts `--certs` and `--peer-tls` to the node's own options. Throws `UsageError`. */
export function peerTlsOptions({ certs, peerTls = 'allow' }: PeerTlsArguments): NodeTlsOptions | undefined {
  if (certs !== undefined)
    return { certs, peers: peerTls === 'allow' ? 'allow' : 'require', loopback: peerTls === 'require-all' };
  if (peerTls === 'allow') return undefined;
  throw new UsageError(`--peer-tls ${peerTls} needs the certificate of this node: add --certs`);
}

export const CLIENT_TLS_MODES = ['allow', 'require', 'require-all'] as const;

export interface ClientTlsArguments {
  readonly certs?: string;
  readonly clientCert?: string;
  readonly clientKey?: string;
  readonly tls?: (typeof CLIENT_TLS_MODES)[number];
}

/** Converts the options that concern clients to those of the server. Throws `UsageError`. */
export function clientTlsOptions({
  certs,
  clientCert,
  clientKey,
  tls,
}: ClientTlsArguments): ServerTlsOptions | undefined {
  if ((clientCert === undefined) !== (clientKey === undefined))
    throw new UsageError('--client-cert and --client-key belong together: give both, or neither');
  if (certs !== undefined || clientCert !== undefined)
    return { certs, cert: clientCert, key: clientKey, clients: tls };
  if (tls === undefined || tls === 'allow') return undefined;
  throw new UsageError(`--tls ${tls} needs a certificate: add --certs ("cordwood cert new" makes the files)`);
}

/** Returns the directory for a node's data. */
export function dataDirOf(options: { readonly id: number | string; readonly data?: string }): string {
  return options.data ?? path.join('cordwood-data', String(options.id));
}

/**
 * Least important first. This list is separate from the logger, which takes longer to load than the whole command line.
 */
const LOG_LEVELS = ['debug', 'info', 'warn', 'error', 'silent'] as const;
export type LogLevel = (typeof LOG_LEVELS)[number];

export function logLevelOption(description: string): Option {
  return new Option('--log-level <level>', description).choices(LOG_LEVELS).default('info');
}
