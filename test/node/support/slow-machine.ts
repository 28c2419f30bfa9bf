import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { collection, defineMachine, type StateMachine } from '../../../lib/machine/index.ts';
import { SimRuntime } from '../../../lib/testing/cluster/sim-runtime.ts';

/** Virtual milliseconds. A test may change them while the machine runs. */
export interface MachineCosts {
  commandMs: number;
  snapshotMs: number;
  restoreMs?: number;
}

/** A simulated node's machine with slow commands and snapshots. `['add', id]` counts how often it has run for each ID. */
export function slowMachine(costs: MachineCosts): StateMachine {
  // A restore runs in promise callbacks, where the simulator does not always know the process.
  let own: SimRuntime | null = null;
  const part = defineMachine({
    name: 'slow',
    collections: { runs: collection<number>() },
    commands: {
      add({ runs }, id: string) {
        own = SimRuntime.current;
        own?.spend(costs.commandMs);
        runs.set(id, (runs.get(id) ?? 0) + 1);
      },
      clear({ runs }) {
        for (const id of [...runs.keys()]) runs.delete(id);
      },
    },
    queries: { runs: ({ runs }) => [...runs.keys()].map((id) => [id, runs.get(id)]) },
  });
  const machine = builtInMachine({ parts: [part] });
  const [snapshot, restore] = [machine.snapshot.bind(machine), machine.restore.bind(machine)];
  machine.snapshot = (...inputs) => {
    SimRuntime.current?.spend(costs.snapshotMs);
    return snapshot(...inputs);
  };
  machine.restore = (...inputs) => {
    own?.spend(costs.restoreMs ?? 0);
    return restore(...inputs);
  };
  return machine;
}
