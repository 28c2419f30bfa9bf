import type { RecoveryStep } from '../../../core/recovery/steps.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { QuarantineGuard } from './quarantine-guard.ts';
import { describeDoubt, describeSilence } from './quarantine-obstacles.ts';
import { type EntryQueries, NO_ENTRIES } from './entry-queries.ts';

interface EndPollDeps extends Pick<CommonDeps, 'core' | 'log' | 'options' | 'wake'> {
  readonly quarantine: Pick<QuarantineGuard, 'advanceRecovery' | 'obstacle'>;
}

/**
 * Asks the members where their logs end, for a node whose log is whole but whose vote file was lost. `EntryQueries` passes
 * the answers to the core. A node with a damaged log gets the same answers when it asks for entries (`LogRepair`).
 */
export class EndPoll {
  readonly #deps: EndPollDeps;
  readonly #queries: EntryQueries;
  #isOver: boolean;
  /** `Infinity` while the members are being asked. */
  #dueMs: number;

  constructor(deps: EndPollDeps, queries: EntryQueries) {
    const { log, options } = deps;
    this.#deps = deps;
    this.#queries = queries;
    this.#isOver = log.recovery.lacksOnlyVotes !== true;
    // The answers may raise this node's term, so an existing leader first gets time to make contact.
    this.#dueMs = options.runtime.now() + options.electionTimeoutMs;
  }

  nextTurnMs(): number {
    return this.#isOver ? Infinity : this.#dueMs;
  }

  turn(now: number): void {
    if (this.#isOver) return;
    const { core, options, quarantine, wake } = this.#deps;
    this.#isOver = !core.quarantined;
    const { members, peers } = this.#queries;
    const obstacle = obstacleOf(quarantine.advanceRecovery());
    quarantine.obstacle = obstacle;
    if (now < this.#dueMs) return;
    this.#dueMs = Infinity;
    const asked = obstacle === null ? [] : members.filter((id) => peers.includes(id));
    void Promise.all(asked.map((id) => this.#queries.ask(id, NO_ENTRIES))).then(() => {
      this.#dueMs = options.runtime.now() + options.electionTimeoutMs;
      wake();
    });
  }
}

/** Returns null unless the core waits for answers, or for different ones. */
function obstacleOf(step: RecoveryStep | null): string | null {
  if (step?.kind === 'ask') return describeSilence(step.silent);
  if (step?.kind === 'inDoubt') return describeDoubt(step.others);
  return step?.kind === 'behind'
    ? "Another node's log has later entries. If no leader is elected, stop all nodes and run cordwood recover"
    : null;
}
