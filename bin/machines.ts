import type { MachineCommands } from './machine-commands.ts';
import { queueCommands } from './queues/queue-commands.ts';

/** The command-line parts of the machines that have no table of operations. */
export const machines: readonly MachineCommands[] = [queueCommands];
