import { Lane } from '../../../../protocol/constants.ts';
import { peerFrame } from '../../../../protocol/peer/peer-frame.ts';
import {
  encodeBrokenLink,
  encodeMessages,
  type MessagesFrame,
  MessagesType,
} from '../../../../protocol/peer/peer-messages.ts';
import type { NodeId } from '../../../core/types.ts';
import { type Finding, warning } from '../../../util/finding.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';

/** While a loss continues, a member is told at this interval. Its subscribers may reload their state each time. */
const NOTICE_INTERVAL_MS = 2000;
/** A finding ends this long after the last notice, because its sender may have stopped. */
const FINDING_MS = 60_000;

type Deps = Pick<CommonDeps, 'id' | 'core' | 'connected' | 'runtime' | 'transport'>;
type Batch = Pick<MessagesFrame, 'stream' | 'batch'>;

/**
 * Tells a member, through the others, that this node's direct messages do not reach it. Raft needs no link between two
 * followers, so nothing else would fail, and the member itself cannot tell a broken link from a node that publishes nothing.
 */
export class BrokenLinks {
  readonly #deps: Deps;
  /** By unreached member: the last notice that was sent for it. */
  readonly #sent = new Map<NodeId, { readonly batch: number; readonly atMs: number }>();
  /** By member whose messages do not arrive here: its last notice. */
  readonly #received = new Map<NodeId, Batch & { readonly atMs: number }>();

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  /** Reports each batch once, so a member that is down keeps no timer running. Returns false if it must be called again. */
  report(target: NodeId, { stream, batch }: Batch): boolean {
    const { id: origin, core, runtime } = this.#deps;
    const last = this.#sent.get(target);
    if (last?.batch === batch) return true;
    if (last !== undefined && runtime.now() - last.atMs < NOTICE_INTERVAL_MS) return false;
    this.#sent.set(target, { batch, atMs: runtime.now() });
    const frame = {
      type: MessagesType.unreached,
      stream,
      batch,
      messages: [encodeBrokenLink({ origin, target })],
    };
    for (const { id } of core.config.members) if (id !== origin) this.passOn(id, frame);
    return true;
  }

  passOn(peer: NodeId, frame: MessagesFrame): void {
    const { connected, transport } = this.#deps;
    if (!connected.has(peer)) return;
    transport.send(peer, Lane.control, peerFrame(encodeMessages, frame));
    transport.flush();
  }

  /** Records that a batch of `origin` has not arrived. Returns false if another member has already passed that on. */
  noteLoss(origin: NodeId, { stream, batch }: Batch): boolean {
    const last = this.#received.get(origin);
    if (last?.stream === stream && last.batch >= batch) return false;
    this.#received.set(origin, { stream, batch, atMs: this.#deps.runtime.now() });
    return true;
  }

  /** Called when the link from `origin` works again. */
  noteRepair(origin: NodeId): void {
    this.#received.delete(origin);
  }

  *findings(): Generator<Finding> {
    const { id, runtime } = this.#deps;
    for (const [peer, { atMs }] of this.#received) {
      if (runtime.now() - atMs > FINDING_MS) continue;
      const message =
        `messages with durable: false from node ${peer} do not reach the subscribers on node ${id}, ` +
        'although both nodes are running: check the network between these two nodes';
      yield warning('peer', 'MESSAGES_LOST', message, { peer });
    }
  }
}
