import { randomFillSync } from 'node:crypto';
import { Lane, Limits } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { NodeId } from '../../core/types.ts';
import { PeerFile } from '../../log/directory/peer-file.ts';
import { MemoryDisk } from '../../log/disk/memory-disk.ts';
import { DirectLogStore } from '../../log/engine/direct-log-store.ts';
import { DirectPageDevice } from '../../log/pages/direct-page-device.ts';
import { processMemory } from '../../node/0-base/process-memory/process-memory.ts';
import { announcedFeatures } from '../../node/4-serve-requests/members/activation.ts';
import type { OpenEnvironment } from '../../node/start/bootstrap.ts';
import { introductionTo } from '../../transport/handshake.ts';
import type { PeerIdentity, PeerPolicy, Transport, TransportEvents } from '../../transport/transport.ts';
import { systemRuntime as runtime } from '../../util/runtime.ts';
import { builtInMachine } from '../machine.ts';
import { RaftNode } from '../node.ts';

const PATH = '/scratch';
/** Only names: nothing listens or dials. */
const MEMBERS = ['scratch:1', 'scratch:2'];
/** More than a warm-up stores, because the disk would not give a page back. */
const CACHE_BYTES = 64 << 20;
const KEPT_BYTES = 64 << 10;

interface End {
  readonly identity: PeerIdentity;
  readonly events: TransportEvents;
  readonly policy: PeerPolicy;
}

/** Two nodes without files, ports or threads. Both are needed for each commit, so neither ever has to read its log. */
export class ScratchCluster {
  readonly nodes: RaftNode[] = [];
  readonly #ends = new Map<NodeId, End>();

  /** Resolves to the leader. Call `close` even if it fails. */
  async start(signal: AbortSignal): Promise<RaftNode> {
    for (const id of [1, 2]) {
      const options = { id, cluster: MEMBERS, dataDir: PATH, machine: builtInMachine() };
      this.nodes.push(await RaftNode.start(options, this.#open));
    }
    const [first, second] = [this.#ends.get(1)!, this.#ends.get(2)!];
    meet(first, second);
    meet(second, first);
    await this.nodes[0]!.ready({ signal });
    return this.nodes.find(({ id, leader }) => leader?.id === id) ?? this.nodes[0]!;
  }

  async close(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.close({ transfer: false })));
  }

  readonly #open: OpenEnvironment = async (_, { id, features }, events, startPaging) => {
    const disk = new NullDisk();
    disk.mkdir(PATH);
    const pages = new DirectPageDevice(
      disk,
      PATH,
      (_, run) => runtime.defer(run),
      () => runtime.random(),
    );
    startPaging(pages, { ...processMemory(), imposedCacheBytes: CACHE_BYTES });
    const names = { clusterId: 'scratch', incarnation: `scratch-${id}` };
    const identity = { ...names, nodeId: id, clientAddress: '', features: announcedFeatures(features) };
    return {
      ...names,
      memory: new PeerFile(disk, PATH),
      log: new DirectLogStore({
        disk,
        path: PATH,
        events,
        schedule: (_step, _bytes, run) => runtime.defer(run),
        random: (bytes) => void randomFillSync(bytes),
      }),
      introduce: () =>
        Promise.reject(new CordwoodError('UNREACHABLE', 'a temporary warm-up node cannot use the network')),
      connect: async (events, policy) => {
        this.#ends.set(id, { identity, events, policy });
        return this.#transportOf(id);
      },
      release: () => Promise.resolve(),
    };
  };

  #transportOf(id: NodeId): Transport {
    return {
      send: (peer, lane, parts) => {
        const frame = Buffer.concat(parts);
        runtime.defer(() => this.#ends.get(peer)?.events.onFrame(id, lane, frame, 0, frame.length));
        return true;
      },
      flush: () => undefined,
      setPeers: () => undefined,
      renew: () => undefined,
      queuedBytes: () => 0,
      receivedBytes: () => 0,
      totalBytes: () => 0,
      clientAddress: () => undefined,
      close: async () => void this.#ends.delete(id),
    };
  }
}

function meet(own: End, other: End): void {
  own.policy.judge(introductionTo({ ...other, limits: Limits, tls: undefined }, own.identity.nodeId));
  for (const lane of Object.values(Lane)) own.events.onUp(other.identity.nodeId, lane);
}

/** Keeps only the beginning of each file, which a new log reads back. */
class NullDisk extends MemoryDisk {
  override write(fd: number, parts: readonly Uint8Array[], position: number): number {
    if (position < KEPT_BYTES) return super.write(fd, parts, position);
    return parts.reduce((bytes, part) => bytes + part.length, 0);
  }
}
