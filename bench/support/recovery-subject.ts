import { mkdirSync } from 'node:fs';
import path from 'node:path';
import { Client } from '../../lib/client.ts';
import type { Absent } from '../peers/contestant.ts';
import { etcdLoadAbsent, fillEtcd } from '../peers/stores/etcd.ts';
import { EtcdCluster } from '../peers/stores/etcd-cluster.ts';
import { Cluster } from './cluster.ts';
import { fill, fillMap, keyOf } from './load/fill.ts';
import { firstRead } from './first-read.ts';

const STACK = 'recovery';
const GIVE_UP_MS = 120_000;

/** A cluster with much data that is killed and restarted. */
export interface RecoverySubject {
  readonly name: string;
  readonly pids: readonly number[];
  /** The directory of one node. */
  readonly directory: string;
  fill(): Promise<void>;
  kill(): Promise<void>;
  /** Starts all nodes. */
  start(): Promise<void>;
  /** Whether the nodes serve when `start` resolves, or only listen. */
  readonly servesOnceStarted: boolean;
  /** Resolves after the first linearizable read; throws if it does not return the stored data. */
  read(): Promise<void>;
}

export async function ourRecovery(
  directory: string,
  nodes: number,
  count: number,
  valueBytes: number,
  how: 'push' | 'many' | 'put',
): Promise<RecoverySubject> {
  const cluster = await Cluster.start({ nodes, directory });
  return {
    name: 'cordwood',
    get pids() {
      return cluster.pids;
    },
    directory: cluster.nodes[0]!.dataDir,
    servesOnceStarted: true,
    fill: async () => {
      await using client = await Client.connect({ addresses: cluster.addresses, timeoutMs: GIVE_UP_MS });
      if (how === 'put') await fillMap(client, STACK, 1, count, valueBytes);
      else await fill(client, STACK, 1, count, valueBytes, how);
    },
    kill: () => cluster.kill(),
    start: async () => {
      await Promise.all(cluster.nodes.map((node) => node.start()));
    },
    read: async () => {
      if (how === 'put') {
        await using client = await Client.connect({ addresses: cluster.addresses, timeoutMs: GIVE_UP_MS });
        if ((await client.map(STACK).get(keyOf(count))) === undefined)
          throw new Error('the last key is gone');
        return;
      }
      const size = await firstRead(cluster.addresses, STACK, GIVE_UP_MS);
      if (size !== count) throw new Error(`${count} items were pushed; after the restart there are ${size}`);
    },
  };
}

/** Returns an etcd cluster with as many keys, each put by a separate command. */
export async function etcdRecovery(
  directory: string,
  count: number,
  valueBytes: number,
): Promise<RecoverySubject | Absent> {
  const absent = etcdLoadAbsent();
  if (absent !== null) return absent;
  mkdirSync(directory, { recursive: true });
  const cluster = await EtcdCluster.start(directory);
  if ('why' in cluster) return cluster;
  const last = keyOf(count);
  return {
    name: 'etcd',
    get pids() {
      return cluster.pids;
    },
    directory: path.join(directory, 'member-1'),
    servesOnceStarted: false,
    fill: () => fillEtcd(directory, cluster, count, valueBytes),
    kill: () => cluster.kill(),
    start: async () => {
      await Promise.all(cluster.members.map((member) => member.start()));
    },
    read: async () => {
      if (!(await cluster.has(last, GIVE_UP_MS))) throw new Error(`etcd has no ${last} after the restart`);
    },
  };
}
