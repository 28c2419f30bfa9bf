import { Lane, SnapshotStatus } from '../../../../protocol/constants.ts';
import { peerFrame } from '../../../../protocol/peer/peer-frame.ts';
import { encodeSnapshotAck, type SnapshotAck } from '../../../../protocol/peer/peer-transfer.ts';
import type { Index, NodeId } from '../../../core/types.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';

/** In election timeouts: a transfer counts as alive for so long after its last progress, and so does a notice. */
const ALIVE = 3;

export interface TransferNoticesDeps extends Pick<
  CommonDeps,
  'core' | 'options' | 'transport' | 'connected'
> {
  readonly receiver: { readonly progress: Progress | null };
}

/** How far a snapshot with page files has arrived. */
export interface Progress {
  readonly from: NodeId;
  readonly index: Index;
  /** `Infinity` while it is being installed. */
  readonly offset: number;
  /** Grows while the bytes of a slow chunk arrive. */
  readonly advances: number;
}

/**
 * Lets a transfer of page files outlive its leader's term. The next leader's files are other ones, so it could only begin
 * again. The receiver tells all members what it is getting: they keep the log after that, and send nothing themselves.
 */
export class TransferNotices {
  readonly #deps: TransferNoticesDeps;
  readonly #heard = new Map<NodeId, { readonly index: Index; readonly untilMs: number }>();
  #own: (Progress & { readonly untilMs: number }) | null = null;
  #toldIndex: Index = 0;

  constructor(deps: TransferNoticesDeps) {
    this.#deps = deps;
  }

  /** The log must not be compacted past this index. */
  get pinned(): Index {
    let index = Infinity;
    for (const [peer, heard] of this.#heard) if (this.isServed(peer)) index = Math.min(index, heard.index);
    return index;
  }

  /** Whether another node is sending `peer` a snapshot from which this node's log can continue. */
  isServed(peer: NodeId): boolean {
    return (this.#heard.get(peer)?.index ?? -1) >= this.#deps.core.prevIndex;
  }

  handle(peer: NodeId, { index }: SnapshotAck): void {
    const { electionTimeoutMs, runtime } = this.#deps.options;
    if (index === 0) this.#heard.delete(peer);
    else this.#heard.set(peer, { index, untilMs: runtime.now() + ALIVE * electionTimeoutMs });
  }

  /** Called once in an election timeout. */
  sweep(now: number): void {
    const { connected, core, options, receiver, transport } = this.#deps;
    for (const [peer, { untilMs }] of this.#heard) if (now >= untilMs) this.#heard.delete(peer);
    const { progress } = receiver;
    if (progress === null) this.#own = null;
    else if (
      progress.offset !== this.#own?.offset ||
      progress.advances !== this.#own.advances ||
      progress.offset === Infinity
    )
      this.#own = { ...progress, untilMs: now + ALIVE * options.electionTimeoutMs };
    const isAlive = progress !== null && now < this.#own!.untilMs && connected.has(progress.from);
    const index = isAlive ? progress.index : 0;
    if (index === 0 && this.#toldIndex === 0) return;
    this.#toldIndex = index;
    const ack = { currentTerm: core.term, index, term: 0, nextOffset: 0, status: SnapshotStatus.elsewhere };
    // A node that is joining knows no members yet.
    for (const peer of connected)
      transport.send(
        peer,
        Lane.data,
        peerFrame(encodeSnapshotAck, peer === progress?.from ? { ...ack, index: 0 } : ack),
      );
    transport.flush();
  }
}
