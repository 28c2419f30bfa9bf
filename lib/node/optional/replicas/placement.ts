import { normalAddress } from '../../../../protocol/address.ts';
import type { Logger } from '../../../util/logger.ts';
import { findReplicaAddresses } from '../auto-id/own-address.ts';
import { clusterIdOfList } from '../../8-api/status/cluster-list.ts';
import { keepAsking } from '../../0-base/peers/introduce.ts';
import type { ReplicaHost } from './replica-host.ts';
import type { ReplicaOptions } from './replica-options.ts';
import type { Volume } from './volume.ts';

const TAKEOVER_MS = 60_000;

/**
 * Which addresses a replica may have, according to its settings and its host. They do not determine its node
 * ID.
 */
export interface Placement {
  /** The addresses with which a new cluster would begin. */
  readonly list: readonly string[];
  /** Empty if the settings have none. */
  readonly clusterName: string;
  readonly formerClusterName?: string | undefined;
  /** The id of that cluster. */
  readonly newClusterId: string;
  /** Whether the addresses are only names, which the volume resolves. */
  readonly hasNames: boolean;
  /** The addresses that it prefers. Unless `isFixed`, it may also take a free port, or a name of its own. */
  readonly addresses: readonly string[];
  /** Whether it can have only one address, which its successor will have, too. */
  readonly isFixed: boolean;
  /** An address on its host. */
  readonly local: string;
  /** Whether all replicas are on one volume or one host, as far as the settings tell. */
  readonly isTogether: boolean;
  readonly hostName: string | undefined;
  readonly instance: number | undefined;
  readonly takeoverMs: number;
}

/** Waits until the host has an address for the replica. */
export async function findPlacement(
  options: ReplicaOptions,
  deps: { host: ReplicaHost; volume: Volume; logger: Logger; signal: AbortSignal },
): Promise<Placement> {
  const { cluster, clusterName, peerAddress, takeoverMs, voters } = options;
  const { host, volume } = deps;
  const list =
    cluster?.map((one) => normalAddress(one)) ?? (await volume.initialNames(voters!, host.newIncarnation()));
  const find = (): Promise<readonly string[]> =>
    keepAsking(() => findReplicaAddresses(list, host.own), { ...deps, runtime: host.runtime }, 'warn');
  const own = peerAddress !== undefined ? [normalAddress(peerAddress)] : cluster ? await find() : list;
  const isTogether = peerAddress === undefined && list.every((address) => own.includes(address));
  const instance = options.instance ?? host.instance();
  // On one host, an instance has no fixed address: `pm2 scale` ends the first instances, and the list would stay unused.
  const nth = isTogether ? undefined : (instance ?? (own.length === 1 ? 0 : undefined));
  const addresses = nth === undefined ? own : own.slice(nth, nth + 1);
  return {
    list,
    clusterName: clusterName ?? '',
    formerClusterName: options.formerClusterName,
    newClusterId: clusterIdOfList(list, clusterName),
    hasNames: cluster === undefined,
    addresses,
    isFixed: nth !== undefined && addresses.length === 1,
    local: own[0]!,
    isTogether,
    hostName: host.own.name,
    instance,
    takeoverMs: takeoverMs ?? ((nth ?? instance) === undefined ? 0 : TAKEOVER_MS),
  };
}
