import { CordwoodError } from '../../../protocol/errors.ts';
import type { PeerReport } from '../../../protocol/peer/peer-report.ts';
import { isVoter } from '../../core/quorum.ts';
import type { Index, NodeId } from '../../core/types.ts';
import { type Finding, warning } from '../../util/finding.ts';
import { setNewest } from '../../util/recently-used.ts';
import type { CommonParts } from '../common-parts.ts';

/**
 * The sum of the answers is stored after each entry whose index is a multiple of this, and after the first entry of
 * each second. Multiples give nodes common entries to compare, however fast they are; seconds make a quiet cluster
 * compare, too.
 */
const CHECK_EVERY = 256;
/** How many of its own sums a node remembers, to compare them with those of nodes that are behind. */
const MAX_CHECKS = 256;

export type AnswerCheckParts = Pick<CommonParts, 'core' | 'state' | 'reports' | 'logger' | 'failed'>;

/**
 * Compares the sum of this node's answers to all commands so far with those of other nodes. Replicas that applied the
 * same entries gave the same answers. A node that differs from the others (because a bit flipped in memory, or its
 * machine is not deterministic) must not serve any longer, because it is unknown what its state contains.
 */
export class AnswerCheck {
  readonly #parts: AnswerCheckParts;
  /** This node's own sums, oldest first. */
  readonly #sums = new Map<Index, number>();
  #lastIndex: Index = 0;
  /** Second of the cluster's clock, which is the same on all nodes, at the last entry. */
  #second = 0;
  /** Nodes whose sums differ from this node's, with the index of the difference. */
  readonly #differing = new Map<NodeId, Index>();

  constructor(parts: AnswerCheckParts) {
    this.#parts = parts;
  }

  /** Index at which the last sum was taken. */
  get lastIndex(): Index {
    return this.#lastIndex;
  }

  /** The last sum; 0 if there is none. */
  get lastSum(): number {
    return this.#sums.get(this.#lastIndex) ?? 0;
  }

  /** Called when the entry at `index` has been applied. */
  applied(index: Index): void {
    const { reports, state } = this.#parts;
    const second = Math.floor(state.timeMs / 1000);
    if (second === this.#second && index % CHECK_EVERY !== 0) return;
    this.#second = second;
    setNewest(this.#sums, index, state.answersHash, MAX_CHECKS);
    this.#lastIndex = index;
    for (const [id, report] of reports.all()) if (report.checkIndex === index) this.compare(id, report);
  }

  /** Names the members whose answers differ, as long as no majority has decided who is faulty. */
  findings(): Finding[] {
    const members = this.#parts.core.config.members.filter(({ id }) => this.#differing.has(id));
    return members.map(({ id }) =>
      warning(
        'peer',
        'ANSWERS_DIFFER',
        `the answers of this node and of node ${id} differ at entry ${this.#differing.get(id)}: one of the two is faulty`,
        { peer: id },
      ),
    );
  }

  /** Compares this node's sum with what node `from` has reported. */
  compare(from: NodeId, report: PeerReport): void {
    const own = this.#sums.get(report.checkIndex);
    if (own === undefined) return;
    if (own === report.answersHash) {
      this.#differing.delete(from);
      return;
    }
    const { core, reports, logger } = this.#parts;
    if (!this.#differing.has(from)) {
      const fields = { peer: from, index: report.checkIndex };
      logger.error(fields, 'the answers of this node and of another differ: one of the two is faulty');
    }
    this.#differing.set(from, report.checkIndex);
    const { voters } = core.config;
    // If the other nodes also differ from each other, they are not a majority against this one.
    const agrees = (id: NodeId): boolean => {
      const other = reports.of(id);
      return other?.checkIndex !== report.checkIndex || other.answersHash === report.answersHash;
    };
    const against = [...this.#differing.keys()].filter((id) => isVoter(core.config, id) && agrees(id)).length;
    // Of two voters, the leader decides. A difference from any other node must not stop one: it may be the healthy one.
    const outvoted = 2 * against > voters.length || (voters.length === 2 && this.#differing.has(core.leader));
    if (!outvoted) return;
    const text =
      `the answers of this node differ from those of ${against} others at entry ${report.checkIndex}: its memory is faulty, or ` +
      'its machine does not do the same on every node; start it again, and if it stops again, fix the machine, or replace ' +
      'the member with a new one';
    this.#parts.failed(new CordwoodError('STATE_DIVERGED', text));
  }
}
