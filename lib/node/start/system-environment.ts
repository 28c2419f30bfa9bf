import { DataDirectory, identityIn } from '../../log/directory/data-directory.ts';
import { NodeDisk } from '../../log/disk/node-disk.ts';
import { hasMergedStore } from '../../log/engine/open-log-files.ts';
import type { LogEvents } from '../../log/log-store.ts';
import { openLogStore, openMergedStore } from '../../log/thread/thread-log-store.ts';
import { checkWorkingDirectory } from '../../log/working-directory.ts';
import { askByName } from '../../transport/ask-introduction.ts';
import { type Finding, warning } from '../../util/finding.ts';
import { processMemory } from '../guards/memory-guard.ts';
import type { NodeOptions } from '../options/node-options.ts';
import { bootstrapOf, nobody, type ResolvedOptions } from '../options/options.ts';
import { checkList, clusterIdOf, isListBinding } from '../peers/cluster-list.ts';
import { ASK_TIMEOUT_MS, type Introduce } from '../peers/introduce.ts';
import { openPeerTls, type OpenPeerTls } from '../peers/open-peer-tls.ts';
import { aboutOpenPeerPort } from '../peers/security-findings.ts';
import type { Environment } from './bootstrap.ts';
import { connectPeers } from './connect-peers.ts';
import { joinCluster } from './join-cluster.ts';
import { takeOver } from './take-over.ts';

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
        await introduce(resolved.peerAddress, ASK_TIMEOUT_MS, closing.signal, { succeeds });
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
  const setup: Finding[] = lockRemark?.level === 'warn' ? [warning('disk', 'SETUP', lockRemark.text)] : [];
  try {
    const log = await openLogStore({
      directory,
      events,
      sizes,
      onProgress: options.onProgress,
    });
    try {
      if (!directory.isNew && isListBinding(identity, log.recovery, resolved))
        checkList(directory.path, identity, resolved);
    } catch (error) {
      // Close the log, because its thread would keep the process alive.
      await log.close();
      throw error;
    }
    directory.watch((error) => events.onFailure(error));
    return {
      clusterId: identity.clusterId,
      incarnation: identity.incarnation,
      bootstrap: identity.joined === true ? nobody : bootstrapOf(identity.members),
      memory: directory.peers,
      useFeatures: (features) => directory.useFeatures(features),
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
            directory,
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
