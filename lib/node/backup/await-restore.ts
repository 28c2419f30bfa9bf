import { existsSync, readdirSync } from 'node:fs';
import path from 'node:path';
import { CordwoodError } from '../../../protocol/errors.ts';
import { resolveBackup } from '../../backup/backup-settings.ts';
import { listExtents } from '../../backup/choose-history.ts';
import { Repository } from '../../backup/repository.ts';
import { claimedSinceMs } from '../../log/directory-lock/lock-claim.ts';
import { IDENTITY_FILE } from '../../log/directory/identity.ts';
import { attempt } from '../../log/disk/disk-error.ts';
import type { Logger } from '../../util/logger.ts';
import { pause, systemRuntime, throwIfAborted } from '../../util/runtime.ts';
import { systemHost } from '../auto-id/host.ts';
import type { NodeOptions } from '../options/node-options.ts';
import { ASK_TIMEOUT_MS, isFromMember, newestOf } from '../peers/introduce.ts';
import { RESTORING } from '../../log/directory-layout.ts';
import { describeRestore } from './lineage.ts';

const POLL_MS = 500;
const LONGEST_PAUSE_MS = 60_000;

export interface EmptyStart extends Pick<
  NodeOptions,
  'backupTo' | 'dataDir' | 'joinSignal' | 'peerAddress' | 'tls'
> {
  readonly cluster?: readonly string[] | undefined;
  readonly voters?: number | undefined;
  /** Set for a node with a fixed id, which can be a member of no other cluster. */
  readonly clusterId?: string;
}

/**
 * With `waitForRestore`, resolves when a start would not begin an empty cluster beside a backup with data: the directory has
 * data, a majority of the cluster runs, or the backup is empty. It holds no lock, so that a restore can fill the directory.
 */
export async function awaitRestore(start: EmptyStart, logger: Logger): Promise<void> {
  const { backupTo, cluster, dataDir, joinSignal: signal } = start;
  if (typeof backupTo !== 'object' || (backupTo as typeof backupTo | null)?.waitForRestore !== true) return;
  const settings = resolveBackup(backupTo, dataDir);
  if (settings.restoreIfEmpty) return;
  const repository = new Repository({ ...settings, signal });
  let told = '';
  for (let lookMs = 0, pauseMs = POLL_MS, round = 0; ; round++) {
    if (round > 0) await pause(systemRuntime, POLL_MS, signal);
    throwIfAborted(signal, 'the start was given up');
    if (await isLocked(path.join(dataDir, RESTORING))) continue;
    if (told !== '' && (await isLocked(dataDir))) continue;
    if (hasData(dataDir) || (await isRunning(start))) return;
    if (systemRuntime.now() < lookMs) continue;
    const why = await whyWait(repository, cluster === undefined ? start.voters : undefined);
    // Other replicas of a new cluster may have begun, and shipped, meanwhile.
    if (why === null || (told === '' && hasData(dataDir))) return;
    if (why !== told)
      logger.warn(
        { needsOperator: true },
        `this node waits, because ${path.resolve(dataDir)} is empty and ${why}`,
      );
    told = why;
    pauseMs = Math.min(2 * pauseMs, LONGEST_PAUSE_MS);
    lookMs = systemRuntime.now() + pauseMs;
  }
}

async function whyWait(repository: Repository, voters: number | undefined): Promise<string | null> {
  try {
    const extents = await listExtents(repository);
    return extents.length === 0 ? null : describeRestore(repository, extents, voters);
  } catch (error) {
    if (CordwoodError.is(error) && error.code === 'BACKUP_UNAVAILABLE') return error.message;
    throw error;
  }
}

async function isLocked(directory: string): Promise<boolean> {
  return (await claimedSinceMs(directory).catch(() => null)) !== null;
}

/** Looks at the directory of a node, and at the slots of replicas. */
function hasData(dataDir: string): boolean {
  const slots = (attempt(() => readdirSync(dataDir)) ?? []).filter((name) => /^\d+$/.test(name));
  return ['', ...slots].some((name) => existsSync(path.join(dataDir, name, IDENTITY_FILE)));
}

async function isRunning({
  cluster = [],
  clusterId,
  peerAddress = cluster[0],
  tls,
}: EmptyStart): Promise<boolean> {
  if (peerAddress === undefined) return false;
  const network = await systemHost.openNetwork({ peerAddress, tls });
  try {
    const answers = await Promise.all(
      cluster.map((address) =>
        network.introduce(address, ASK_TIMEOUT_MS, new AbortController().signal).catch(() => null),
      ),
    );
    const members = answers
      .filter((answer) => answer !== null)
      .filter((answer) => isFromMember(answer) && answer.clusterId === (clusterId ?? answer.clusterId));
    if (members.length === 0) return false;
    // The list may name only some of the members.
    return 2 * members.length > Math.min(cluster.length, newestOf(members).config.voters.length);
  } finally {
    network.close();
  }
}
