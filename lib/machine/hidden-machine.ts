import type { Askable } from './router.ts';

/*
 * A wrapper that is written by hand passes on `makesRoom`, but no abilities. Its "yes" would let BullMQ's results and logs
 * grow without a limit while the memory is full, which version 0.2.0 prevented inside `makesRoom`. So the machine that
 * the wrapper asks makes itself known, and can then be asked the rest.
 */

/** A call of `makesRoom` that has reached a combined machine. */
export interface PassedOn {
  readonly machine: Askable;
  readonly request: readonly [bytes: Uint8Array, start: number, end: number];
}

/** Undefined while no wrapper is being asked. */
let passedOn: PassedOn | null | undefined;
const HIDDEN = new WeakMap<Askable, Askable>();

/** Called by `makesRoom` of a combined machine. The outermost one counts, because it has all the data. */
export function noteAsked(machine: Askable, ...request: PassedOn['request']): void {
  if (passedOn === null) passedOn = { machine, request };
}

/** Calls `makesRoom`. Returns where a "yes" has come from, if not from the machine's own code. */
export function askMakesRoom(machine: Askable, ...request: PassedOn['request']): PassedOn | boolean {
  // A transaction asks about its steps meanwhile.
  const outer = passedOn;
  passedOn = null;
  try {
    if (machine.makesRoom?.(...request) !== true) return false;
    const found = passedOn as PassedOn | null;
    if (found !== null) HIDDEN.set(machine, found.machine);
    return found ?? true;
  } finally {
    passedOn = outer;
  }
}

/** Returns the machine to which `wrapper` has passed on `makesRoom`; undefined if it has not done so yet. */
export function hiddenBehind(wrapper: Askable): Askable | undefined {
  return HIDDEN.get(wrapper);
}
