import type { ClientTlsArguments } from './client-tls.ts';
import type { PeerTlsArguments } from './peer-tls.ts';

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
