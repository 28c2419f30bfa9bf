import { type CallbackFault, type FaultCost, faultsIn } from '../../machine/faults/callback-faults.ts';
import { type Finding, problem, warning } from '../../util/finding.ts';
import type { CommonDeps } from '../1-sensors/common-deps.ts';

/** For how long the failure of a single call is reported. */
const SHOWN_MS = 300_000;

const CONSEQUENCES: Readonly<Record<FaultCost, string>> = {
  request: 'The request failed and changed nothing',
  ignored: 'The node continues without its result',
  timers:
    'The timers of this machine are suspended until the callback succeeds; commands and queries still work',
  overdue:
    'The calls succeed, so they continue without a pause, and each adds a log entry. Unless the machine is working through ' +
    'a backlog, correct it so that it removes or postpones each deadline that it has handled',
  slowed:
    'The calls fail or write nothing, so the leader makes them less often, and the timers of this machine run late. Correct ' +
    'the error that CALLBACK_FAILED reports, if any, and make the machine remove or postpone each deadline that it has handled',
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
      const subject = cost === 'overdue' || cost === 'slowed' ? 'a timer' : callback;
      const message = `${subject} of the machine "${name}" ${mistake}. ${CONSEQUENCES[cost]}`;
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
