import { NESTED, type NestedMachines } from './abilities.ts';
import { type Askable, holdersOf } from './router.ts';

/** Returns the namespaces of a machine; undefined if it cannot have any. */
export function nestedIn(machine: Askable | undefined): NestedMachines | undefined {
  if (machine === undefined || machine[NESTED] !== undefined) return machine?.[NESTED];
  for (const holder of holdersOf(machine, NESTED)) return holder.machine[NESTED];
  return undefined;
}
