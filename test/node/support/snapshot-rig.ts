import type { SnapshotMeta } from '../../../lib/core/types.ts';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import { DirectLogStore } from '../../../lib/log/engine/direct-log-store.ts';
import type { LogStore } from '../../../lib/log/log-store.ts';
import { Holds } from '../../../lib/node/0-base/holds/holds.ts';
import {
  type ReceivingDeps,
  SnapshotReceiver,
} from '../../../lib/node/3-apply-writes/snapshots/snapshot-receiver.ts';
import {
  type SendingDeps,
  SnapshotTransfers,
} from '../../../lib/node/3-apply-writes/snapshots/snapshot-transfers.ts';
import { OVERWRITTEN } from '../../../lib/testing/cluster/sim-network.ts';
import type { Transport } from '../../../lib/transport/transport.ts';
import type { Runtime } from '../../../lib/util/runtime.ts';
import { Lane, PeerKind } from '../../../protocol/constants.ts';
import { peerFrameKind } from '../../../protocol/peer/peer-frame.ts';
import {
  decodeSnapshotAck,
  decodeSnapshotBegin,
  decodeSnapshotChunk,
} from '../../../protocol/peer/peer-transfer.ts';
import { config } from '../../log/support/log-model.ts';

export const LEADER = 1;
export const PAUSE_MS = 100;
export const META: SnapshotMeta = { index: 50, term: 3, config, configIndex: 0 };

/** A clock that continues when it is told to. */
export class ManualRuntime implements Runtime {
  #nowMs = 0;
  #timers: { readonly dueMs: number; readonly run: () => void }[] = [];

  now(): number {
    return this.#nowMs;
  }

  wallNow(): number {
    return this.#nowMs;
  }

  busyMs(): number {
    return 0;
  }

  defer(callback: () => void): void {
    setImmediate(callback);
  }

  timer(delayMs: number, run: () => void): () => void {
    const timer = { dueMs: this.#nowMs + delayMs, run };
    this.#timers.push(timer);
    return () => {
      this.#timers = this.#timers.filter((other) => other !== timer);
    };
  }

  random(): number {
    return 0;
  }

  advance(ms: number): void {
    this.#nowMs += ms;
    const due = this.#timers.filter(({ dueMs }) => dueMs <= this.#nowMs);
    this.#timers = this.#timers.filter(({ dueMs }) => dueMs > this.#nowMs);
    for (const { run } of due) run();
  }
}

/** Lets everything happen that does not wait for the clock. */
export async function settle(): Promise<void> {
  for (let i = 0; i < 60; i++) await new Promise((resolve) => setImmediate(resolve));
}

function openLog(disk: MemoryDisk): LogStore {
  return new DirectLogStore({
    disk,
    path: 'node',
    events: { onDurable: () => undefined, onFailure: () => undefined },
    schedule: (_step, _bytes, run) => {
      setImmediate(run);
    },
    random: (bytes) => bytes.fill(1),
  });
}

interface Follower {
  readonly core: { commitIndex: number };
  readonly disk: MemoryDisk;
  readonly log: LogStore;
  readonly receiver: SnapshotReceiver;
  up: boolean;
  /** Frames to it are on their way forever. */
  stuck: boolean;
  /** Until when its link carries what has been sent, and how often the link has lost that. */
  busyUntilMs: number;
  breaks: number;
}

/** A leader's transfers and the receivers of its followers, with nothing between them but links that can break. */
export class SnapshotRig {
  readonly runtime: ManualRuntime = new ManualRuntime();
  readonly leaderLog: LogStore = openLog(new MemoryDisk());
  readonly followers: Map<number, Follower> = new Map();
  readonly transfers: SnapshotTransfers;
  /** Offsets of the chunks sent to each follower. */
  readonly offsets: Map<number, number[]> = new Map();
  readonly begun: number[] = [];
  readonly ended: number[] = [];
  /** Connections that were given up for new ones. */
  readonly renewed: [peer: number, lane: Lane][] = [];
  bytesSent = 0;
  /** The speed of each link from the leader. */
  bytesPerMs: number = (64 << 20) / 1000;
  /** What a follower waits for before it says that it has installed a snapshot. */
  install: () => Promise<boolean> = () => Promise.resolve(true);

  constructor(ids: readonly number[]) {
    for (const id of ids) {
      const disk = new MemoryDisk();
      const log = openLog(disk);
      const core = { term: 3, commitIndex: 0, snapshotTraffic: () => undefined };
      const parts = {
        ...withoutFaults(),
        core,
        resignations: { hasResigned: () => false },
        log,
        runtime: this.runtime,
        space: { known: false },
        timeline: { add: () => undefined },
        transport: this.#transport(id),
      } as unknown as ReceivingDeps;
      const receiver = new SnapshotReceiver(parts, () => this.install());
      this.followers.set(id, {
        core,
        disk,
        log,
        receiver,
        up: true,
        stuck: false,
        busyUntilMs: 0,
        breaks: 0,
      });
      this.offsets.set(id, []);
    }
    this.transfers = new SnapshotTransfers({
      ...withoutFaults(),
      core: { role: 'leader', term: 3, snapshotFinished: (peer: number) => this.ended.push(peer) },
      log: this.leaderLog,
      transport: this.#transport(LEADER),
      runtime: this.runtime,
      electionTimeoutMs: PAUSE_MS,
      wake: () => undefined,
    } as unknown as SendingDeps);
  }

  /** The leader takes a snapshot of so many bytes. */
  async snapshot(bytes: number): Promise<void> {
    const writer = await this.leaderLog.snapshots.create(META);
    const content = new Uint8Array(bytes);
    for (let i = 0; i < bytes; i += 97) content[i] = i;
    await writer.write(content);
    await writer.commit();
  }

  /** Breaks the connection to a follower, or restores it. */
  link(id: number, up: boolean): void {
    const follower = this.followers.get(id)!;
    Object.assign(follower, { up, busyUntilMs: 0, breaks: follower.breaks + 1 });
    if (up) this.transfers.announce(id);
  }

  /** Lets so much time go by, a millisecond at a time. */
  async run(ms: number): Promise<void> {
    for (let i = 0; i < ms; i++) {
      this.runtime.advance(1);
      await settle();
    }
  }

  #transport(self: number): Transport {
    return {
      send: (peer, lane, parts) => {
        const other = self === LEADER ? peer : self;
        const follower = this.followers.get(other)!;
        if (!follower.up) return false;
        const frame = Buffer.concat(parts);
        if (follower.stuck) return true;
        const deliver = (): void => this.#deliver(other, self === LEADER, lane, frame);
        if (self !== LEADER || this.bytesPerMs === Infinity) setImmediate(deliver);
        else {
          const nowMs = this.runtime.now();
          follower.busyUntilMs = Math.max(follower.busyUntilMs, nowMs) + frame.length / this.bytesPerMs;
          const { breaks } = follower;
          this.runtime.timer(follower.busyUntilMs - nowMs, () => {
            if (follower.breaks === breaks && !follower.stuck) deliver();
          });
        }
        return true;
      },
      flush: () => undefined,
      setPeers: () => undefined,
      renew: (peer, lane) => this.renewed.push([peer, lane]),
      queuedBytes: () => 0,
      receivedBytes: () => 0,
      totalBytes: () => 0,
      clientAddress: () => undefined,
      close: () => Promise.resolve(),
    };
  }

  #deliver(id: number, fromLeader: boolean, lane: Lane, frame: Buffer): void {
    const follower = this.followers.get(id)!;
    if (!follower.up) return;
    if (!fromLeader) {
      this.transfers.acked(id, decodeSnapshotAck(frame, 0, frame.length));
      return;
    }
    if (lane !== Lane.bulk) throw new Error('a snapshot on the lane of the entries');
    if (peerFrameKind(frame, 0) === PeerKind.snapshotBegin) {
      this.begun.push(id);
      follower.receiver.begin(LEADER, decodeSnapshotBegin(frame, 0, frame.length));
      return;
    }
    const chunk = decodeSnapshotChunk(frame, 0, frame.length);
    this.offsets.get(id)!.push(chunk.offset);
    this.bytesSent += frame.length;
    follower.receiver.chunk(LEADER, chunk, frame, 0, frame.length);
    // A socket reads into the same memory again.
    frame.fill(OVERWRITTEN);
  }
}

/** Returns the holds of a node whose page repair has nothing to do. */
export function holdsWithRepair(): Holds {
  const holds = new Holds();
  holds.registerRepair({
    forbidsSnapshots: false,
    unsavedIndex: Infinity,
    applyLimit: Infinity,
    awaitsCopy: false,
    awaitsEntries: false,
    isOutOfService: false,
    isIdle: true,
    hasGaps: false,
    rewindIndex: Infinity,
    delaysTransferTo: () => false,
    filesToSendDamaged: () => [],
    rewindForSpace: () => undefined,
  });
  return holds;
}

/** Returns the components that a sender or receiver consults, for a node that has no damage and has not diverged. */
export function withoutFaults(): Pick<
  ReceivingDeps & SendingDeps,
  'answers' | 'holds' | 'stateRepair' | 'transferNotices'
> {
  return {
    holds: holdsWithRepair(),
    answers: { admits: () => true, tailsThrough: () => [] },
    stateRepair: { isOptional: false, takesFrom: () => false, wants: () => false },
    transferNotices: { pinned: Infinity, isServed: () => false, handle: () => undefined },
  };
}
