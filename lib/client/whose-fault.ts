import type { CordwoodError } from '../../protocol/errors.ts';

/**
 * What the code of an error does not say, and a worker must know when a handler throws it.
 *
 * - `program`: it would happen again, although its code is that of an outage.
 * - `unclear`: an outage causes it, and so does a handler that is too slow.
 */
export type Fault = 'program' | 'unclear';

const faults = new WeakMap<CordwoodError, Fault>();

/** Returns the error. */
export function withFault(fault: Fault, error: CordwoodError): CordwoodError {
  faults.set(error, fault);
  return error;
}

export function faultOf(error: CordwoodError): Fault | undefined {
  return faults.get(error);
}
