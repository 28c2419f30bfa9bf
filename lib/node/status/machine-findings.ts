import { type CallbackFault, type FaultCost, faultsIn } from '../../machine/faults/callback-faults.ts';
import { type Finding, problem, warning } from '../../util/finding.ts';
import type { CommonDeps } from '../common-deps.ts';

/** For how long the failure of a single call is reported. */
const SHOWN_MS = 300_000;

const CONSEQUENCES: Readonly<Record<FaultCost, string>> = {
  request: 'The request failed and changed nothing',
  ignored: 'The node continues without its result',
  timers:
    'The timers of this machine are suspended until the callback succeeds; commands and queries still work',
  overdue:
    'The calls continue without a pause, and each adds a log entry. That is expected only while the machine works through a backlog',
  slowed: 'The leader now makes these calls less often, so the timers of this machine run late',
};

/** Reports the callbacks of a program's machine that have failed without stopping the node. */
export class MachineFindings {
  readonly #deps: Pick<CommonDeps, 'machine' | 'loop'>;
  readonly #firstSeenMs = new WeakMap<CallbackFault, number>();

  constructor(deps: Pick<CommonDeps, 'machine' | 'loop'>) {
    this.#deps = deps;
  }

  *findings(): Generator<Finding> {
    const { now } = this.#deps.loop;
    for (const { machine, fault } of faultsIn(this.#deps.machine)) {
      const { callback, cost, mistake } = fault;
      const name = machine.name ?? '';
      const message = `${callback} of the machine "${name}" ${mistake}. ${CONSEQUENCES[cost]}`;
      const details = { data: { machine: name, callback } };
      if (!this.#firstSeenMs.has(fault)) this.#firstSeenMs.set(fault, now);
      if (cost === 'overdue') yield warning('node', 'TIMER_OVERDUE', message, details);
      else if (cost === 'slowed') yield problem('node', 'TIMER_OVERDUE', message, details);
      else if (cost === 'timers') yield problem('node', 'CALLBACK_FAILED', message, details);
      else if (now < this.#firstSeenMs.get(fault)! + SHOWN_MS)
        yield warning('node', 'CALLBACK_FAILED', message, details);
    }
  }
}
