import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import type { Lane, PeerKind } from '../../../protocol/constants.ts';
import { peerFrameKind } from '../../../protocol/peer/peer-frame.ts';

/** Holds back what one node sends to another on one lane, as TCP does after it has lost a packet. */
export class LaneHold {
  readonly #held: { readonly frame: Uint8Array; readonly deliver: () => void }[] = [];
  #isOver = false;

  constructor(from: SimNode, to: SimNode, lane: Lane) {
    const transport = to.listening!;
    const arrived = transport.arrived.bind(transport);
    transport.arrived = (sender, onLane, frames, bytes) => {
      if (this.#isOver || sender !== from.id || onLane !== lane) arrived(sender, onLane, frames, bytes);
      else
        for (const frame of frames)
          this.#held.push({ frame, deliver: () => arrived(sender, lane, [frame], frame.length) });
    };
  }

  /** Delivers the frames that have waited, and keeps holding later ones. */
  release(): void {
    for (const { deliver } of this.#held.splice(0)) deliver();
  }

  /** Delivers the frames up to the first one of this kind. Returns whether there is one. */
  releaseThrough(kind: PeerKind): boolean {
    const count = this.#held.findIndex(({ frame }) => peerFrameKind(frame, 0) === kind) + 1;
    for (const { deliver } of this.#held.splice(0, count)) deliver();
    return count > 0;
  }

  /** Ends the hold. The frames that have waited are lost if `isLost` is set. */
  end(isLost = false): void {
    if (isLost) this.#held.length = 0;
    this.#isOver = true;
    this.release();
  }
}
