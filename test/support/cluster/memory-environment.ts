import { randomFillSync, randomUUID } from 'node:crypto';
import { parseAddress } from '../../../protocol/address.ts';
import { announcedFeatures } from '../../../lib/node/4-serve-requests/members/activation.ts';
import { DirectLogStore } from '../../../lib/log/engine/direct-log-store.ts';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import type { LogEvents, LogSizes } from '../../../lib/log/log-store.ts';
import { PeerFile } from '../../../lib/log/directory/peer-file.ts';
import { askIntroduction } from '../../../lib/transport/ask-introduction.ts';
import type { OpenEnvironment } from '../../../lib/node/start/bootstrap.ts';
import { createTcpTransport } from '../../../lib/transport/tcp-transport.ts';
import { hasJournal, JOURNAL_DIRECTORY, ownerOf } from '../../../lib/log/directory-layout.ts';

/** A disk that can be made to stand still: its work waits until it continues. */
export class DiskGate {
  #waiting: (() => void)[] | null = null;

  stall(): void {
    this.#waiting ??= [];
  }

  resume(): void {
    const waiting = this.#waiting ?? [];
    this.#waiting = null;
    for (const run of waiting) run();
  }

  /** Lets the oldest piece of work through that waits. False: none does. */
  letThrough(): boolean {
    const run = this.#waiting?.shift();
    run?.();
    return run !== undefined;
  }

  pass(run: () => void): void {
    if (this.#waiting === null) setImmediate(run);
    else this.#waiting.push(run);
  }
}

/** Real sockets, the real log, a disk in memory that outlives the node: for tests of the driver. */
export function memoryEnvironment(
  disk: MemoryDisk,
  sizes: Partial<LogSizes> = {},
  gate: DiskGate = new DiskGate(),
): OpenEnvironment {
  return (_options, resolved, events) => {
    const incarnation = incarnationOf(disk);
    const store = (path: string, storeEvents: LogEvents): DirectLogStore =>
      new DirectLogStore({
        disk,
        path,
        owner: ownerOf({ clusterId: 'test', nodeId: resolved.id, incarnation }),
        events: storeEvents,
        schedule: (_step, _bytes, run) => {
          gate.pass(run);
        },
        random: (bytes) => {
          randomFillSync(bytes);
        },
        sizes: { minSegmentBytes: 256 << 10, maxSegmentBytes: 1 << 20, ...sizes },
      });
    const log = store('node', events);
    return Promise.resolve({
      clusterId: 'test',
      incarnation,
      memory: new PeerFile(disk, 'node'),
      log,
      introduce: (address, timeoutMs, signal) => askIntroduction(address, { timeoutMs, signal }),
      connect: (transportEvents, policy) =>
        createTcpTransport({
          identity: {
            clusterId: 'test',
            nodeId: resolved.id,
            incarnation,
            clientAddress: resolved.clientAddress,
            peerAddress: resolved.peerAddress,
            priority: resolved.priority,
            features: announcedFeatures(resolved.features, resolved.holdVersion),
            leaseMs: resolved.leaseReads ? resolved.electionTimeoutMs : 0,
          },
          listen: parseAddress(resolved.listenAddress),
          events: transportEvents,
          policy,
        }),
      journal: {
        exists: () => hasJournal(disk, 'node'),
        open: (mergedEvents) => Promise.resolve(store(`node/${JOURNAL_DIRECTORY}`, mergedEvents)),
      },
      release: () => Promise.resolve(),
    });
  };
}

const incarnations = new WeakMap<MemoryDisk, string>();

/** A disk is a data directory: another disk, another incarnation. */
export function incarnationOf(disk: MemoryDisk): string {
  let incarnation = incarnations.get(disk);
  if (incarnation === undefined) {
    incarnation = randomUUID();
    incarnations.set(disk, incarnation);
  }
  return incarnation;
}
