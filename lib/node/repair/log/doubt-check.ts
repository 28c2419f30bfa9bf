import type { Term } from '../../../core/types.ts';
import { laterOf } from '../../../log/repair/log-assembly.ts';
import { namedNodes } from '../../../util/text.ts';
import type { CommonDeps } from '../../common-deps.ts';
import type { QuarantineGuard } from '../../health/quarantine-guard.ts';
import type { PeerMemory } from '../../peers/peer-registry.ts';
import { type EntryQuestions, NO_ENTRIES } from './entry-questions.ts';
import { ENDS_IN_DOUBT } from './log-repair.ts';

export interface DoubtCheckDeps extends Pick<
  CommonDeps,
  'core' | 'log' | 'loop' | 'options' | 'registry' | 'wake'
> {
  readonly entryQuestions: Pick<EntryQuestions, 'ask' | 'peers' | 'members'>;
  readonly environment: { readonly memory: Pick<PeerMemory, 'damage'> };
  readonly quarantine: Pick<QuarantineGuard, 'leave' | 'obstacle'>;
}

/**
 * For a node whose log is whole but whose vote file was lost, so that the log may once have been longer. A leader settles
 * that, but there is none if most nodes are in doubt. Then all members say where their logs end. The furthest of these has
 * every committed entry that anybody has, so the node that has it takes part again, and the others may vote for it.
 */
export class DoubtCheck {
  readonly #deps: DoubtCheckDeps;
  /** `Infinity` while the others are being asked, and if there is no doubt. */
  #dueMs: number;
  /** A term in which this node cannot have voted before. */
  #safeTerm: Term | null = null;

  constructor(deps: DoubtCheckDeps) {
    const { environment, log, options } = deps;
    this.#deps = deps;
    const isInDoubt = log.recovery.lacksOnlyVotes === true && (environment.memory.damage ?? null) === null;
    this.#dueMs = isInDoubt ? options.runtime.now() + options.electionTimeoutMs : Infinity;
  }

  nextTurnMs(): number {
    return this.#dueMs;
  }

  turn(now: number): void {
    if (now < this.#dueMs) return;
    const { core, options, quarantine, wake } = this.#deps;
    this.#dueMs = Infinity;
    quarantine.obstacle = null;
    if (!core.quarantined) return;
    void this.#ask().then(() => {
      this.#dueMs = options.runtime.now() + options.electionTimeoutMs;
      wake();
    });
  }

  async #ask(): Promise<void> {
    const { core, entryQuestions, loop, options, quarantine, registry } = this.#deps;
    const isLeaderless = (): boolean =>
      core.leader === 0 && core.quarantined && !loop.stopped && registry.eviction === null;
    if (!isLeaderless()) return;
    const { members, peers } = entryQuestions;
    const offers = await Promise.all(
      members.map(async (id) => (peers.includes(id) ? entryQuestions.ask(id, NO_ENTRIES) : null)),
    );
    if (!isLeaderless() || core.installing || core.durableIndex < core.lastIndex) return;
    const ends = offers.flatMap((offer) => offer?.end ?? []);
    if (ends.length < members.length) {
      const silent = members.filter((_, i) => (offers[i]?.end ?? null) === null);
      quarantine.obstacle = `This node is waiting for ${namedNodes(silent)}: start all members, with the same Cordwood version as this node`;
      return;
    }
    // The lost file may have had a later vote than the log has. Whoever got it has reached that term.
    this.#safeTerm ??= 1 + Math.max(core.term, ...offers.map((offer) => offer!.term));
    core.learnTerm(this.#safeTerm);
    if (core.state.durableTerm < this.#safeTerm) return;
    const own = { index: core.lastIndex, term: core.termAt(core.lastIndex) };
    const furthest = ends.reduce(laterOf, own);
    core.boundLoss(furthest);
    if (furthest.index !== own.index || furthest.term !== own.term) {
      quarantine.obstacle =
        "Another node's log has later entries. If no leader is elected, stop all nodes and run cordwood recover";
      return;
    }
    if (offers.some((offer) => !offer!.isExact)) options.logger.warn({ index: own.index }, ENDS_IN_DOUBT);
    await quarantine.leave();
  }
}
