import type { Index, NodeId } from '../../../core/types.ts';
import { HookGroup } from '../../0-base/hooks/hooks.ts';
import { Amendments, type AmendmentsDeps } from './loss/amendments.ts';
import { AnsweredCommands } from './loss/answered-commands.ts';
import { type DiscardDeps, discardLost, type DiscardResult } from './loss/discard-lost.ts';
import { DroppedLists } from './loss/dropped-lists.ts';
import { LastCopy, type LastCopyDeps } from './loss/last-copy.ts';
import { LostJobs } from './loss/lost-jobs.ts';
import { LostTimers } from './loss/lost-timers.ts';
import { PageRepair, type PageRepairDeps } from './page-repair.ts';

type DataRepairDeps = AmendmentsDeps & DiscardDeps & LastCopyDeps & PageRepairDeps;

/**
 * Builds the parts that repair damaged pages and handle lost data; next-step.ts describes how they work together. They restrict
 * the rest of the node only through `Holds`, where snapshots also find their `RepairConstraints`.
 *
 * To *repair* data is to make it whole again, from parity or from a peer. To *salvage* is to read what is left of damaged files,
 * which may be incomplete. A node *heals* when it has what it needs to leave its quarantine, and a network when a partition ends.
 */
export class DataRepair extends HookGroup {
  readonly #deps: DataRepairDeps;
  // Not a `#` field, so that tests can drive its parts.
  private readonly pageRepair: PageRepair;

  constructor(deps: DataRepairDeps) {
    const amendments = new Amendments(deps);
    const pageRepair = new PageRepair(deps, amendments, new AnsweredCommands(deps));
    // Hooks are called in this order. The later parts act on what page repair has found in the same turn.
    const parts = [
      pageRepair,
      amendments,
      new LastCopy(deps, pageRepair),
      new DroppedLists(deps),
      new LostJobs(deps, pageRepair),
      new LostTimers(deps, pageRepair),
    ];
    super(() => parts);
    this.#deps = deps;
    this.pageRepair = pageRepair;
  }

  get counts(): PageRepair['counts'] {
    return this.pageRepair.counts;
  }

  /** Whether the state is about to be replaced with the node's own snapshot, so that the log can be replayed. */
  get isRewinding(): boolean {
    return this.pageRepair.rewind.isWanted;
  }

  /**
   * Called for each append to or from `peer`, which may from then on answer clients for the entries up to
   * `last`.
   */
  noteAppend(peer: NodeId, last: Index): void {
    this.pageRepair.answered.share(peer, last);
  }

  /** On the leader: gives up the keys that no member can read, so that they can be used again. */
  discardLost(dryRun: boolean, timeoutMs?: number): Promise<DiscardResult> {
    return discardLost(this.#deps, this.pageRepair, dryRun, timeoutMs);
  }
}
