import { processMemory } from '../guards/process-memory.ts';
import type { Recovery } from '../../log/log-store.ts';
import type { LogEvents } from '../../log/log-store.ts';
import { DataDirectory } from '../../log/directory/data-directory.ts';
import { hasMergedStore } from '../../log/engine/open-log-files.ts';
import { NodeDisk } from '../../log/disk/node-disk.ts';
import { openLogStore, openMergedStore } from '../../log/thread/thread-log-store.ts';
import { checkWorkingDirectory } from '../../log/working-directory.ts';
import { identityIn } from '../../log/directory/data-directory.ts';
import { askByName } from '../../transport/ask-introduction.ts';
import type { Finding } from '../../util/finding.ts';
import { aboutOpenPeerPort } from '../status/explain-open-ports.ts';
import type { Environment } from './bootstrap.ts';
import type { Introduce } from '../peers/introduce.ts';
import { checkList, clusterIdOf, isSameList, wouldSplit } from '../peers/cluster-list.ts';
import { connectPeers } from './connect-peers.ts';
import { type OpenPeerTls, openPeerTls } from '../peers/tls/open-peer-tls.ts';
import { takeOver } from './take-over.ts';
import { joinCluster } from './join-cluster.ts';
import { bootstrapOf, nobody, type ResolvedOptions } from '../options/options.ts';
import type { NodeOptions } from '../options/node-options.ts';

const TELL_MS = 2_000;

/** Opens the environment of a real node: files in `options.dataDir`, and peers over TCP. */
export async function openSystemEnvironment(
  options: NodeOptions,
  resolved: ResolvedOptions,
  events: LogEvents,
): Promise<Environment> {
  checkWorkingDirectory();
  const secure = options.tls === undefined ? undefined : await openPeerTls(options.tls, resolved);
  try {
    return await openFiles(options, resolved, events, secure);
  } catch (error) {
    secure?.close();
    throw error;
  }
}

async function openFiles(
  options: NodeOptions,
  resolved: ResolvedOptions,
  events: LogEvents,
  secure: OpenPeerTls | undefined,
): Promise<Environment> {
  const tls = secure?.tls;
  let open: readonly Finding[] = [];
  const introduce: Introduce = (address, timeoutMs, signal, request) =>
    askByName(resolved.place?.names, address, { timeoutMs, signal, tls, request });
  const closing = new AbortController();
  const ram = processMemory();
  const sizes = { lowSpaceBytes: resolved.minFreeBytes, aheadBytes: resolved.logAheadBytes };
  const takeover = {
    takeoverMs: options.takeoverMs ?? 0,
    logger: resolved.logger,
    signal: options.joinSignal,
    tellPredecessor: async () => {
      const succeeds = identityIn(options.dataDir)?.incarnation;
      if (succeeds !== undefined)
        await introduce(resolved.peerAddress, TELL_MS, closing.signal, { succeeds });
    },
  };
  const wanted = {
    path: options.dataDir,
    sizes,
    clusterId: clusterIdOf(resolved),
    nodeId: resolved.id,
    members: resolved.members,
    machine: options.machine.name,
    ...(resolved.join === null ? {} : { join: () => joinCluster(resolved, introduce) }),
  };
  const directory = await takeOver(takeover, () => DataDirectory.open(wanted));
  const { identity, lockRemark } = directory;
  if (lockRemark !== null) resolved.logger[lockRemark.level]({ data: directory.path }, lockRemark.text);
  const setup: Finding[] =
    lockRemark?.level === 'warn'
      ? [{ topic: 'disk', code: 'SETUP', severity: 'warning', message: lockRemark.text }]
      : [];
  try {
    const log = await openLogStore({
      directory,
      events,
      sizes,
      onProgress: options.onProgress,
    });
    try {
      if (isWhole(log.recovery)) checkCluster(directory, resolved, storedConfig(log.recovery));
    } catch (error) {
      // Close the log, because its thread would keep the process alive.
      await log.close();
      throw error;
    }
    directory.watch((error) => {
      events.onFailure(error);
    });
    return {
      clusterId: identity.clusterId,
      incarnation: identity.incarnation,
      bootstrap: identity.joined === true ? nobody : bootstrapOf(identity.members),
      memory: directory.peers,
      useFeatures: (features) => {
        directory.useFeatures(features);
      },
      log,
      introduce,
      connect: async (transportEvents, policy) => {
        const isPlaceGiven = options.peerListen !== undefined;
        const opened = { directory, resolved, introduce, isPlaceGiven, tls, closed: closing.signal };
        const transport = await connectPeers(opened, transportEvents, policy);
        if (tls === undefined) open = aboutOpenPeerPort(transport);
        for (const { code, message } of open) resolved.logger.warn({ code }, message);
        return transport;
      },
      certificates: secure?.certificates,
      ram,
      merged: {
        exists: () => hasMergedStore(new NodeDisk(), directory.path),
        open: (mergedEvents) =>
          openMergedStore({
            path: directory.path,
            owner: directory.owner,
            events: mergedEvents,
            sizes: { lowSpaceBytes: resolved.minFreeBytes },
          }),
      },
      findings: () => [...setup, ...open, ...(secure?.findings() ?? [])],
      release: () => {
        closing.abort();
        secure?.close();
        return directory.close();
      },
    };
  } catch (error) {
    await directory.close();
    throw error;
  }
}

type StoredConfig = Recovery['configs'][number];

/** The entry in which a new cluster activates its features. */
const FIRST_ACTIVATION = 2;

/**
 * Checks the list in the options. As long as the members are those with which the cluster began, another list is a
 * mistake in the directory or in the list. Once the members have changed, the list of the command line is outdated, and
 * the configuration on disk is used.
 *
 * A configuration on disk does not mean that the members have changed: activating a feature stores one, too.
 */
function checkCluster(
  { identity, isNew, path }: DataDirectory,
  options: ResolvedOptions,
  stored: StoredConfig | null,
): void {
  if (isNew || identity.joined === true || options.join !== null) return;
  const { index = 0, config: { members } = identity } = stored ?? {};
  // A restored cluster has its first configuration wherever the backup ended, and an id that no list gives.
  const isStrict = options.checksList && identity.origin === undefined;
  const isAsBegun = index <= (isStrict ? FIRST_ACTIVATION : 0);
  if (isSameList(members, identity.members) && (isAsBegun || wouldSplit(members, options.members)))
    checkList(path, identity, options);
}

/**
 * Whether nothing is damaged. Otherwise the current members may be part of the lost data, and only the other nodes know
 * them.
 */
function isWhole({ damage, doubt }: Recovery): boolean {
  return damage === null && doubt === null;
}

/** The last configuration on disk; null if there is none. */
function storedConfig({ configs, snapshot }: Recovery): StoredConfig | null {
  if (snapshot === null || snapshot.configIndex === 0) return configs.at(-1) ?? null;
  return configs.at(-1) ?? { index: snapshot.configIndex, config: snapshot.config };
}
