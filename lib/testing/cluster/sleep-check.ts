import { Cause } from '../../node/0-base/loop/cause.ts';
import { Duty } from '../../node/9-turns/agenda.ts';
import type { NodeInternals } from '../../node/node-internals.ts';

/** Deadlines that are computed from two clocks differ by this much between two readings. */
const SLACK_MS = 1;

/**
 * Checks the invariant of `Agenda` at the end of each turn: it visits the components that the turn has skipped, and they must do
 * nothing.
 */
export class SleepCheck {
  readonly #node: NodeInternals['turns'];
  readonly #outputs: () => number;

  /** `outputs` changes whenever the process sends, logs, uses its disk or sets a timer. */
  constructor(node: NodeInternals['turns'], outputs: () => number) {
    this.#node = node;
    this.#outputs = outputs;
  }

  faultOf(duties: readonly Duty[], nowMs: number): string | null {
    const { holds, loop } = this.#node;
    const { causes } = loop;
    // A turn that is due does the work of those that it wakes. Reads that a hold stops are served when it ends.
    const skipped = duties.filter(({ wakesOn }) => (wakesOn & (causes | loop.nextCauses)) === 0);
    if (skipped.length === 0 || loop.stopped || holds.stopsReads) return null;
    const decisions = this.#decisions();
    for (const duty of skipped) {
      const fault = this.#visit(duty, nowMs);
      if (fault !== null)
        return `${duty.name} (${duty.owner.constructor.name}) slept through a turn with the causes ${namesOf(causes)}, but ${fault}`;
    }
    const now = this.#decisions();
    return now === decisions ? null : `a sleeping component has changed ${decisions} to ${now}`;
  }

  #visit(duty: Duty, nowMs: number): string | null {
    const before = this.#actions();
    duty.turn?.(nowMs);
    if (this.#actions() !== before) return 'it had work';
    const fresh = new Duty(duty.name, duty.owner);
    fresh.renew(nowMs);
    if ((fresh.wakesOn & ~duty.wakesOn) !== 0) return `it now wakes on ${namesOf(fresh.wakesOn)}`;
    if (fresh.turnMs < duty.turnMs - SLACK_MS) return `it now needs a turn in ${fresh.turnMs - nowMs} ms`;
    if (fresh.visitMs < duty.visitMs - SLACK_MS) return `it now needs a visit in ${fresh.visitMs - nowMs} ms`;
    return null;
  }

  /** A sum of what only grows within a turn. */
  #actions(): number {
    const { core, loop, pipeline } = this.#node;
    return this.#outputs() + loop.nextCauses + core.lastIndex + core.prevIndex + pipeline.batcher.queuedBytes;
  }

  /** What components decide without an output: the holds, and the verdicts of the guards of memory and disk. */
  #decisions(): string {
    const { core, holds, memory, space } = this.#node;
    const { applyLimit, stopsProposals, stopsSnapshots, isUnfitToLead } = holds;
    return JSON.stringify({
      core: [core.role, core.transferring],
      holds: [applyLimit, stopsProposals, stopsSnapshots, isUnfitToLead],
      memory: [memory.full, memory.refusesCaches],
      disk: [space.low, space.refusesCaches, space.isBacklogged],
    });
  }
}

function namesOf(causes: number): string {
  return Object.entries(Cause)
    .flatMap(([name, bit]) => ((causes & bit) === 0 ? [] : name))
    .join('+');
}
