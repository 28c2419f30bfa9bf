import path from 'node:path';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { resolveBackup, type ResolvedBackup } from '../../../backup/backup-settings.ts';
import { listExtents } from '../../../backup/choose-history.ts';
import { listHistories } from '../../../backup/object-names.ts';
import { Repository } from '../../../backup/repository.ts';
import { claimedSinceMs } from '../../../log/directory-lock/lock-claim.ts';
import { identityIn } from '../../../log/directory/data-directory.ts';
import { attempt, diskErrorCode } from '../../../log/disk/disk-error.ts';
import type { Logger } from '../../../util/logger.ts';
import { pause, systemRuntime, throwIfAborted } from '../../../util/runtime.ts';
import { systemHost } from '../auto-id/host.ts';
import type { NodeOptions } from '../../0-base/options/node-options.ts';
import { RESTORING } from '../../../log/directory-layout.ts';
import { normalAddress } from '../../../../protocol/address.ts';
import { shellCommand } from '../../../util/text.ts';
import { positionOf } from '../auto-id/next-step.ts';
import { findReplicaAddresses } from '../auto-id/own-address.ts';
import { askPeers, type PeerState, type RunningCluster } from './ask-peers.ts';
import { checkBackupName } from './name-check.ts';
import { describeRestore, memberOptions, type RestoreLayout } from './restore-advice.ts';
import { findStoredData, type StoredData } from './stored-data.ts';

const POLL_MS = 500;
const LONGEST_PAUSE_MS = 60_000;
/**
 * A replica that was waiting for a restore delays joining by this long, so that a script that restores each
 * replica in turn finds its slot empty.
 */
const JOIN_DELAY_MS = 10_000;

export interface EmptyStart extends Pick<
  NodeOptions,
  'backupTo' | 'clusterName' | 'formerClusterName' | 'dataDir' | 'joinSignal' | 'peerAddress' | 'tls'
> {
  readonly cluster?: readonly string[] | undefined;
  readonly voters?: number | undefined;
  /** Whether `dataDir` contains the slots of replicas. */
  readonly isReplica?: boolean;
  /** Set for a node with a fixed id, which can be a member of no other cluster. */
  readonly clusterId?: string;
}

/**
 * With `waitForRestore`, resolves when a start would not begin an empty cluster beside a backup with data: the directory has
 * data, the node can join a running majority, or the backup is empty.
 * It holds no lock, so that a restore can fill the directory.
 *
 * @throws CordwoodError `WRONG_CLUSTER` if the backup is that of a cluster with another name
 */
export async function awaitRestore(start: EmptyStart, logger: Logger): Promise<void> {
  const { backupTo, dataDir, joinSignal: signal } = start;
  if (backupTo === undefined) return;
  const settings = resolveBackup(backupTo, dataDir);
  if (settings.restoreIfEmpty || !settings.waitForRestore) return;
  const repository = new Repository({ ...settings, signal });
  let told = '';
  const tell = (why: string): void => {
    if (why !== told) logger.warn({ needsOperator: true }, `this node waits, because ${why}`);
    told = why;
  };
  let joinMs: number | undefined;
  for (let lookMs = 0, pauseMs = POLL_MS, round = 0; ; round++) {
    if (round > 0) await pause(systemRuntime, POLL_MS, signal);
    throwIfAborted(signal, 'startup was aborted');
    if (await isLocked(path.join(dataDir, RESTORING))) continue;
    if (told !== '' && (await isLocked(dataDir))) continue;
    let stored: StoredData;
    try {
      stored = findStoredData(settings.dataDir);
    } catch (error) {
      // A restore by root creates each directory a moment before it sets the owner.
      if (told === '' || !CordwoodError.is(error) || diskErrorCode(error.cause) !== 'EACCES') throw error;
      tell(`${error.message}. Unless a restore is running, give the directory to the user of this process`);
      continue;
    }
    const { identified, unidentified } = stored;
    if (told === '' && identified.length > 0) return;
    const layout = await layoutOf(start, settings);
    if (identified.some((directory) => !isRestoredForPeer(directory, layout))) return;
    const peers = await peersOf(start, layout);
    if (peers === 'joinable') return;
    if (peers !== 'noMajority' && layout.isReplica) {
      joinMs ??= systemRuntime.now() + JOIN_DELAY_MS;
      if (told === '' || systemRuntime.now() >= joinMs) return;
      continue;
    }
    if (peers === 'noMajority' && systemRuntime.now() < lookMs) continue;
    const reason =
      peers === 'noMajority'
        ? await whyWait(repository, layout, start)
        : describeMembership(peers, layout, start);
    // Other replicas of a new cluster may have begun, and shipped, meanwhile.
    if (reason === null || (told === '' && findStoredData(settings.dataDir).identified.length > 0)) return;
    const why =
      unidentified.length === 0
        ? `${settings.dataDir} is empty and ${reason}`
        : `${unidentified[0]!} has data, which may be newer than the backup, but no identity file. Put that file back, ` +
          `save the data with cordwood recover, or move the directory aside. In addition, ${reason}`;
    tell(why);
    pauseMs = Math.min(2 * pauseMs, LONGEST_PAUSE_MS);
    lookMs = systemRuntime.now() + pauseMs;
  }
}

async function whyWait(
  repository: Repository,
  layout: RestoreLayout,
  start: EmptyStart,
): Promise<string | null> {
  try {
    await checkBackupName(repository, await listHistories(repository), start, start.clusterId);
    const extents = await listExtents(repository);
    return extents.length === 0
      ? null
      : describeRestore(repository, extents, layout, 'If all disks were lost, run');
  } catch (error) {
    if (CordwoodError.is(error) && error.code === 'BACKUP_UNAVAILABLE') return error.message;
    throw error;
  }
}

async function isLocked(directory: string): Promise<boolean> {
  return (await claimedSinceMs(directory).catch(() => null)) !== null;
}

async function layoutOf(
  { cluster, isReplica = false, peerAddress, voters }: EmptyStart,
  { dataDir, keyFile }: ResolvedBackup,
): Promise<RestoreLayout> {
  if (cluster === undefined) return { dataDir, isReplica, keyFile, voters, cluster: [], ownIds: [] };
  const list = cluster.map((address) => normalAddress(address));
  const own =
    peerAddress === undefined
      ? await findReplicaAddresses(list, systemHost.own)
      : [normalAddress(peerAddress)];
  const ownIds =
    typeof own === 'string' ? [] : own.map((address) => positionOf(address, list)).filter((id) => id > 0);
  return { dataDir, isReplica, keyFile, voters: undefined, cluster: list, ownIds };
}

/** Replicas with their own addresses may share a volume. One that started now would occupy the slot that is restored next. */
function isRestoredForPeer(directory: string, { cluster, dataDir, ownIds }: RestoreLayout): boolean {
  const identity = directory === dataDir || ownIds.length === 0 ? null : attempt(() => identityIn(directory));
  if (identity?.parent === undefined) return false;
  const member = identity.members.find(({ id }) => id === identity.nodeId);
  const position = member === undefined ? 0 : positionOf(member.peerAddress, cluster);
  return position > 0 && !ownIds.includes(position);
}

async function peersOf(start: EmptyStart, { cluster, ownIds: [ownId] }: RestoreLayout): Promise<PeerState> {
  const { peerAddress, tls } = start;
  if (cluster.length === 0) return 'noMajority';
  const network = await systemHost.openNetwork({ peerAddress: peerAddress ?? cluster[0]!, tls });
  try {
    return await askPeers(network.introduce, { ...start, cluster, ownId });
  } finally {
    network.close();
  }
}

/** The options of the other nodes' restore are not known here, and any others would create a different cluster. */
function describeMembership(
  { clientAddresses, missingId }: RunningCluster,
  layout: RestoreLayout,
  { clusterId }: EmptyStart,
): string {
  if (missingId === null)
    return (
      'a cluster that this node cannot join under a fixed ID is running at its addresses. Start the node with its old ' +
      'directory. If that is lost, start it with --id auto, and add it as a new member (docs/members.md)'
    );
  const addr = clientAddresses.length === 0 ? [] : ['--addr', clientAddresses.join()];
  // A node with a fixed ID cannot join under a new one.
  const alternative =
    clusterId === undefined
      ? `. To add this node as a new member instead, first run: ${shellCommand('cordwood', 'member', 'remove', missingId, ...addr)}`
      : '';
  return (
    `the other nodes have been restored, but node ${missingId} has not. Run the same restore ` +
    'command here, with the --history and --to values that it printed on those nodes, ' +
    `and with ${shellCommand(...memberOptions(layout, missingId))}${alternative}`
  );
}
