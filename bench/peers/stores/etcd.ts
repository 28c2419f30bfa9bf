import { execFile } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { promisify } from 'node:util';
import type { DiskCounters } from '../../support/probes/disk-counters.ts';
import type { Point, PointSpec } from '../../support/load/measure.ts';
import { type Absent, type Contestant, Meter } from '../contestant.ts';
import { EtcdCluster } from './etcd-cluster.ts';
import { runForeignLoad } from '../foreign-load.ts';
import { buildGo, canBuildGo } from '../go-program.ts';

/** Above this number, more connections do not make etcd's client faster. */
const MAX_CONNECTIONS = 16;

/**
 * Starts three etcd members. Clients use the leader, which is the best case. There is an fsync before each
 * acknowledgement.
 */
export async function startEtcd(directory: string, disk: DiskCounters): Promise<Contestant | Absent> {
  const absent = etcdLoadAbsent();
  if (absent !== null) return absent;
  mkdirSync(directory, { recursive: true });
  const load = buildGo('stores/etcd-load', directory);
  const cluster = await EtcdCluster.start(directory);
  if ('why' in cluster) return cluster;
  return {
    name: 'etcd',
    terms: '3 members, fsync before each acknowledgement, Go client on the leader, at most 16 connections',
    measure: (spec) => measureEtcd(load, cluster.addresses, new Meter(disk, cluster.pids), spec),
    stop: () => cluster.kill(),
  };
}

/** Returns why there is no load program for etcd; null if there is one. */
export function etcdLoadAbsent(): Absent | null {
  if (canBuildGo('go.etcd.io/etcd/clientv3')) return null;
  return { name: 'etcd', why: 'its client cannot be built (Debian: golang-go golang-etcd-server-dev)' };
}

async function measureEtcd(
  load: string,
  endpoints: readonly string[],
  meter: Meter,
  spec: PointSpec,
): Promise<Point | null> {
  const { operation } = spec;
  const reads = operation === 'top' || operation === 'get';
  if (!reads && operation !== 'push' && operation !== 'put') return null;
  const connections = Math.min(MAX_CONNECTIONS, spec.outstanding);
  const flags = [
    `-endpoints=${endpoints.join(',')}`,
    ...[`-outstanding=${spec.outstanding}`, `-connections=${connections}`, `-value-bytes=${spec.valueBytes}`],
    ...[`-warm=${spec.warmS}`, `-secs=${spec.measureS}`, `-reads=${reads}`],
  ];
  const figures = await runForeignLoad(load, flags, meter);
  // The program chooses its own number of connections, but the row shows the requested one.
  return meter.point('etcd', spec, figures);
}

/** Puts `count` different keys, the first of which is "key-000000001". */
export async function fillEtcd(
  directory: string,
  cluster: EtcdCluster,
  count: number,
  valueBytes: number,
): Promise<void> {
  const load = buildGo('stores/etcd-load', directory);
  const spread = [`-outstanding=1000`, `-connections=${MAX_CONNECTIONS}`];
  const flags = [`-endpoints=${cluster.addresses.join(',')}`, `-fill=${count}`, `-value-bytes=${valueBytes}`];
  await promisify(execFile)(load, [...flags, ...spread]);
}
