import type { CordwoodError } from '../../protocol/errors.ts';
import type { Operation } from '../../protocol/operations/operation.ts';
import { saysAtLimit } from '../machine/shared/limit-refusal.ts';

/**
 * What the code of an error does not say, and a worker must know when a handler throws it.
 *
 * - `program`: it would happen again, although its code is that of an outage.
 * - `passing`: it is transient, although its code does not say so, as with the `LIMIT` of a full queue.
 * - `unclear`: an outage causes it, and so does a handler that is too slow.
 */
export type Fault = 'program' | 'passing' | 'unclear';

/** A program may have several copies of this package, whose workers must understand each other's errors. */
const FAULT = Symbol.for('cordwood.fault');

/** Returns the error. */
export function withFault(fault: Fault, error: CordwoodError): CordwoodError {
  return Object.defineProperty(error, FAULT, { value: fault, configurable: true });
}

export function faultOf(error: CordwoodError): Fault | undefined {
  const marked = (error as { readonly [FAULT]?: Fault })[FAULT];
  // Any write to the stacks or the maps can meet their total limit, whatever its operation declares.
  return marked ?? (error.code === 'LIMIT' && saysAtLimit(error.message) ? 'passing' : undefined);
}

/** Returns the error with which an operation was refused, marked as the operation declares. */
export function withFaultOf({ limitPasses }: Operation, error: CordwoodError): CordwoodError {
  return limitPasses === true && error.code === 'LIMIT' ? withFault('passing', error) : error;
}
