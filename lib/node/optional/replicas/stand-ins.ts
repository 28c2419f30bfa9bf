import type { NodeId } from '../../../core/types.ts';
import type { StandIns } from '../../0-base/options/node-options.ts';
import type { SlotLock } from './volume-files.ts';
import type { SlotState, Volume } from './volume.ts';

export interface Closable {
  close(): Promise<void>;
}

/** Starts the node in a slot; resolves to null if another process has taken that. */
type StartStandIn = (slot: number, slots: readonly SlotState[]) => Promise<Closable | null>;

/** Finds the directories of closed voters on the volume of a replica, and runs their nodes. */
export class VolumeStandIns implements StandIns {
  readonly #volume: Volume;
  readonly #ownSlot: number;
  readonly #startOne: StartStandIn;
  #nodes: Closable[] = [];
  /** Held from before the first slot is taken until after the last one is released. */
  #borrowing: SlotLock | null = null;

  constructor(volume: Volume, ownSlot: number, startOne: StartStandIn) {
    this.#volume = volume;
    this.#ownSlot = ownSlot;
    this.#startOne = startOne;
  }

  get areRunning(): boolean {
    return this.#nodes.length > 0;
  }

  async start(
    voters: readonly NodeId[],
    enough: (ids: readonly NodeId[]) => boolean,
  ): Promise<NodeId[] | null> {
    const slots = await this.#volume.survey();
    const clusterId = slots.find(({ slot }) => slot === this.#ownSlot)?.identity?.clusterId;
    // A voter that has crashed is left alone: its supervisor is about to start it again.
    const closed = slots.flatMap(({ identity, isHeld, note: { stopped: id }, slot }) => {
      const isClosed = !isHeld && identity !== null && identity.nodeId === id;
      return isClosed && identity.clusterId === clusterId && voters.includes(id) ? [{ id, slot }] : [];
    });
    if (!enough(closed.map(({ id }) => id))) return null;
    this.#borrowing = await this.#volume.announceBorrowing();
    const started: NodeId[] = [];
    for (const { id, slot } of closed) {
      const node = enough(started) ? null : await this.#startOne(slot, slots);
      if (node === null) continue;
      this.#nodes.push(node);
      started.push(id);
    }
    return started;
  }

  async close(): Promise<void> {
    try {
      await Promise.all(this.#nodes.map((node) => node.close()));
    } finally {
      const borrowing = this.#borrowing;
      this.#nodes = [];
      this.#borrowing = null;
      await borrowing?.release();
    }
  }
}
