import type { NodeId, Term } from '../../../core/types.ts';

/** The last term in which each peer has announced that it has stepped down. A peer never leads in that term again. */
export class Resignations {
  readonly #terms = new Map<NodeId, Term>();

  hasResigned(peer: NodeId, term: Term): boolean {
    return this.#terms.get(peer) === term;
  }

  /** The copy on the slower lane may arrive after a later resignation. */
  note(peer: NodeId, term: Term): void {
    this.#terms.set(peer, Math.max(this.#terms.get(peer) ?? 0, term));
  }

  forget(peer: NodeId): void {
    this.#terms.delete(peer);
  }
}
