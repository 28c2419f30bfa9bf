import type { StateMachine } from '../../machine/state-machine.ts';
import { badOption } from '../../util/check-options.ts';

const claimed = new WeakSet<StateMachine>();

/**
 * Prevents a machine from being used by two nodes, or by one node twice. It would mix the states of both, and log
 * entries that are in no snapshot would be applied to a state that already contains them.
 *
 * @throws CordwoodError `BAD_OPTION`
 */
export function claimMachine(machine: StateMachine): void {
  if (claimed.has(machine)) {
    throw badOption(
      'machine',
      'holds the state of another node, or of an earlier start: make a new one for each start',
    );
  }
  claimed.add(machine);
}

/** Frees a machine after a start that failed before the machine received any data. */
export function releaseMachine(machine: StateMachine): void {
  claimed.delete(machine);
}
