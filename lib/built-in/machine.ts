import type { CombineOptions } from '../machine/combined/combine.ts';
import { SERVER_MACHINE } from '../machine/holdings.ts';
import type { StateMachine } from '../machine/state-machine.ts';
import type { DataType } from '../operations/data-type.ts';
import { machineOf } from '../operations/machine-of.ts';
import { checkOptions } from '../util/check-options.ts';
import { BUILT_IN } from './data-types.ts';

/** Options of `builtInMachine`. */
export interface BuiltInMachineOptions {
  /** Further data types (`defineDataType`). Later versions of a program may add some at the end, but never remove one. */
  readonly dataTypes?: readonly DataType[] | undefined;
  /**
   * Machines of your own to run beside the data types: one of `defineMachine`, and any number of `definePart`. A cluster
   * that has data can get them later, but they can never be removed.
   */
  readonly parts?: CombineOptions['parts'] | undefined;
}

/**
 * Creates the state machine that `cordwood start` runs: stacks, maps, queues, locks, counters and BullMQ's queues.
 *
 * @example
 * const node = await RaftNode.start({ autopilot: true, voters: 3, dataDir, machine: builtInMachine({ parts: [shop()] }) });
 * await Client.local(node).for(shop).send('place', order);
 */
export function builtInMachine(): StateMachine;
/** The same, with further data types or machines of your own. */
export function builtInMachine(options?: BuiltInMachineOptions): StateMachine;
export function builtInMachine(options: BuiltInMachineOptions = {}): StateMachine {
  // `machine: builtInMachine` is called with a node's id.
  const given = typeof options === 'object' ? options : {};
  checkOptions(given, {
    dataTypes: { form: 'a list of data types', fits: Array.isArray },
    parts: { form: 'a list of machines', fits: Array.isArray },
  });
  return machineOf(SERVER_MACHINE, [...BUILT_IN, ...(given.dataTypes ?? [])], given.parts);
}
