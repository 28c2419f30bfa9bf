/** The invariants that span nodes or time. Those that one node can break alone are checked in model-node.ts. */
import type { Index, NodeId, Term } from '../../../lib/core/types.ts';
import type { Entry } from './entry.ts';

export type Invariant =
  // A term has at most one leader, even across restarts.
  | 'election safety'
  // Two logs that have an entry with the same index and term are equal up to that entry.
  | 'log matching'
  // A leader has every entry that was committed in its own term or an earlier one.
  | 'leader completeness'
  // No two nodes ever commit different entries at one index.
  | 'agreement on commits'
  // A read is answered at an index that includes every entry committed before it began.
  | 'no stale read'
  // A node uses the newest configuration in its log or snapshot.
  | 'configuration in force'
  // A follower commits only entries that it has compared with the leader's.
  | 'comparison before commit'
  // A follower commits an amended entry only if it has the amendment.
  | 'amendment before commit'
  // Nothing is appended to a damaged log, and nothing replaces it during a rebuild.
  | 'damaged log untouched'
  // A node in quarantine reports its loss to the leader only if its disk shows that loss.
  | 'mark before report'
  | 'assertion of the core';

export class Violation extends Error {
  readonly invariant: Invariant;

  constructor(invariant: Invariant, detail: string) {
    super(`${invariant}: ${detail}`);
    this.invariant = invariant;
  }
}

/** What a node did that the invariants must remember. A read is named by its node and token. */
export type Observation =
  | { readonly kind: 'elected'; readonly term: Term }
  | { readonly kind: 'committed'; readonly term: Term; readonly entry: Entry }
  | { readonly kind: 'readBegan'; readonly read: string }
  /** `index` is null if the read failed. */
  | { readonly kind: 'readEnded'; readonly read: string; readonly index: Index | null };

/** What has happened in the cluster. No fault erases any of it. */
export interface History {
  readonly ledTerms: readonly Term[];
  /** The last entry that was first committed in each term, in the order of the log. */
  readonly commits: readonly { readonly term: Term; readonly entry: Entry }[];
  /** The last committed index when each open read began. */
  readonly reads: Readonly<Record<string, Index>>;
}

export const NO_HISTORY: History = { ledTerms: [], commits: [], reads: {} };

/** @throws Violation */
export function observe(history: History, seen: Observation): History {
  const { ledTerms, commits, reads } = history;
  const committed = commits.at(-1)?.entry;
  switch (seen.kind) {
    case 'elected':
      if (ledTerms.includes(seen.term))
        throw new Violation('election safety', `term ${seen.term} has had a leader before`);
      return { ...history, ledTerms: [...ledTerms, seen.term].sort((a, b) => a - b) };
    case 'committed': {
      const { term, entry } = seen;
      if (committed?.contains(entry) === true) return history;
      if (committed !== undefined && !entry.contains(committed))
        throw new Violation(
          'agreement on commits',
          `both ${String(committed)} and ${String(entry)} are committed`,
        );
      return { ...history, commits: [...commits.filter((commit) => commit.term < term), { term, entry }] };
    }
    case 'readBegan':
      return { ...history, reads: { ...reads, [seen.read]: committed?.index ?? 0 } };
    case 'readEnded': {
      const { [seen.read]: floor = 0, ...open } = reads;
      if (seen.index !== null && seen.index < floor)
        throw new Violation(
          'no stale read',
          `a read is answered at index ${seen.index}, but entry ${floor} was committed before it began`,
        );
      return { ...history, reads: open };
    }
  }
}

interface Replica {
  readonly id: NodeId;
  readonly isLeader: boolean;
  readonly term: Term;
  readonly log: Entry;
}

/** @throws Violation */
export function checkLogs(nodes: readonly Replica[], { commits }: History): void {
  for (const node of nodes) {
    // A candidate can win its term after a later term has committed entries, and then commits nothing itself.
    for (const { term, entry } of commits)
      if (node.isLeader && node.term >= term && !node.log.contains(entry))
        throw new Violation(
          'leader completeness',
          `node ${node.id} leads term ${node.term} with the log ${String(node.log)}, but ${String(entry)} was committed in term ${term}`,
        );
    for (const other of nodes) {
      if (other.id >= node.id) break;
      for (let index = Math.min(node.log.index, other.log.index); ; index--) {
        const a = node.log.at(index);
        const b = other.log.at(index);
        if (a === b) break;
        if (a.term === b.term)
          throw new Violation(
            'log matching',
            `nodes ${other.id} and ${node.id} have entry ${index} of term ${a.term}, but their logs differ up to it`,
          );
      }
    }
  }
}
