import { combine } from '../../lib/machine/combined/combine.ts';
import type { MachinePart } from '../../lib/machine/combined/machine-part.ts';
import { CounterPart } from '../../lib/machine/counters/counter-part.ts';
import { LockPart } from '../../lib/machine/locks/lock-part.ts';
import { MapPart } from '../../lib/machine/maps/map-part.ts';
import { QueuePart } from '../../lib/machine/queues/queue-part.ts';
import { StackMachine } from '../../lib/machine/stacks/stack-machine.ts';
import type { StateMachine } from '../../lib/machine/state-machine.ts';

/**
 * The parts of the server besides stacks. In an upgraded cluster, each part is activated by its first command (docs/operations.md,
 * "Upgrade"). New parts may be added, but none may ever be removed.
 */
function newParts(): MachinePart[] {
  const locks = new LockPart();
  return [new MapPart({ locks }), locks, new CounterPart(), new QueuePart()];
}

/**
 * Creates the state machine that nodes started with `cordwood start` run. Until a part is active, the data contains
 * only stacks, which version 0.1.0 can read.
 */
export function newMachine(): StateMachine {
  return combine({ name: 'stack', base: new StackMachine(), parts: newParts() });
}
