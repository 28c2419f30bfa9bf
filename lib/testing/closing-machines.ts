import { dispose, isDisposable } from '../machine/dispose.ts';
import type { StateMachine } from '../machine/state-machine.ts';

/**
 * Runs one seed of a simulation, and then closes the machines that it has passed to `keep`. A simulated node that is killed,
 * or that runs until the end, never closes its own.
 */
export async function closingMachines<Result>(
  run: (keep: <Machine extends StateMachine>(machine: Machine) => Machine) => Promise<Result>,
): Promise<Result> {
  const made: StateMachine[] = [];
  try {
    return await run((machine) => {
      if (isDisposable(machine)) made.push(machine);
      return machine;
    });
  } finally {
    // An error of a disposal must not hide the result of the seed.
    await Promise.allSettled(made.map(dispose));
  }
}
