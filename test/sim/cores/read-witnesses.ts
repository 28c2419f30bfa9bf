import type { Config, NodeId } from '../../../lib/core/types.ts';

/**
 * Checks that a leader has a proof for each read that it confirms. A read without one is stale only if another leader has just
 * committed something, and that takes a thousand runs to happen.
 */
export class ReadWitnesses {
  /** By sender: the last read that had begun anywhere when it sent a message. Tokens are given out in order. */
  readonly #heard = new Map<NodeId, number>();
  /** The configurations that have been in force during this turn. */
  readonly configs: Set<Config> = new Set();

  /** Called for each message of the receiver's term. */
  hear(from: NodeId, lastToken: number): void {
    this.#heard.set(from, Math.max(lastToken, this.#heard.get(from) ?? 0));
  }

  /** Whether the voters that `leader` has not heard since the read began are too few to elect another. */
  prove(leader: NodeId, token: number): boolean {
    const mayElect = (voters: readonly NodeId[], copies = Infinity): boolean => {
      const silent = voters.filter((id) => id !== leader && (this.#heard.get(id) ?? 0) < token).length;
      return 2 * silent > voters.length && silent + copies > voters.length;
    };
    return [...this.configs].some(
      ({ voters, copies, outgoing, outgoingCopies }) =>
        !mayElect(voters, copies) && !mayElect(outgoing, outgoingCopies),
    );
  }
}
