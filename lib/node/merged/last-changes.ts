import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Lane } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { encodeMergedClose } from '../../../protocol/peer/peer-merged.ts';
import type { NodeId } from '../../core/types.ts';
import type { MergedData } from '../../merge/index.ts';
import type { Transport } from '../../transport/transport.ts';
import { type TurnLoop, type WaitLimits, waitUntil } from '../loop/turn-loop.ts';

/**
 * How long a member accepts no changes while it is being removed. If the removal takes longer, the request is repeated.
 */
const CLOSED_MS = 20_000;

export interface LastChangesParts {
  readonly data: MergedData;
  readonly loop: TurnLoop;
  readonly transport: Pick<Transport, 'send' | 'flush'>;
  readonly peers: () => readonly NodeId[];
  /** Whether a node had the same data when it was last compared. */
  readonly isEqual: (peer: NodeId) => boolean;
}

/**
 * Makes sure that no changes are lost with a member that is removed, because it may be the only one that has the latest
 * ones.
 */
export class LastChanges {
  readonly #parts: LastChangesParts;
  /** Members that accept no changes now. True if this node has all their data. */
  readonly #leaving = new Map<NodeId, boolean>();

  constructor(parts: LastChangesParts) {
    this.#parts = parts;
  }

  /** Called with a description of what a member has on its disk. */
  heard(member: NodeId, question: Uint8Array): void {
    if (this.#leaving.has(member)) this.#leaving.set(member, !this.#parts.data.compare(question).leads);
    if (this.#parts.loop.watched) this.#parts.loop.wake();
  }

  /**
   * Resolves when `member` accepts no more changes, and this node has all its data.
   *
   * @throws CordwoodError `UNREACHABLE`, `TIMEOUT`, `ABORTED`: the member continues as before
   */
  async collect(member: NodeId, waiting: WaitLimits): Promise<void> {
    const { loop, peers } = this.#parts;
    if (!peers().includes(member)) {
      const message =
        `node ${member} cannot be reached, and may have changes of merged data that no other node has: start it first, ` +
        'or use --force to give them up';
      throw new CordwoodError('UNREACHABLE', message);
    }
    this.#leaving.set(member, false);
    this.#close(member, CLOSED_MS);
    let askedMs = loop.now;
    const hasAll = (): boolean => {
      if (loop.now - askedMs >= CLOSED_MS / 2) {
        askedMs = loop.now;
        this.#close(member, CLOSED_MS);
      }
      return this.#leaving.get(member) === true;
    };
    try {
      await waitUntil(loop, hasAll, waiting, `timed out waiting for the merged data of node ${member}`);
    } catch (error) {
      this.#close(member, 0);
      throw error;
    } finally {
      this.#leaving.delete(member);
    }
  }

  /**
   * Resolves when another node has all data of this node, which accepts no more changes.
   *
   * @throws CordwoodError `TIMEOUT`, `ABORTED`
   */
  async handOver(waiting: WaitLimits): Promise<void> {
    const { loop, peers, isEqual } = this.#parts;
    const hasHeir = (): boolean => peers().some((peer) => isEqual(peer));
    await waitUntil(
      loop,
      hasHeir,
      waiting,
      'timed out waiting until another node had all merged data of this one',
    );
  }

  #close(member: NodeId, forMs: number): void {
    const out = new ByteWriter(32);
    encodeMergedClose(out, forMs);
    this.#parts.transport.send(member, Lane.control, [out.take()]);
    this.#parts.transport.flush();
  }
}
