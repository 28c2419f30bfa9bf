import type { CordwoodError } from '../../protocol/errors.ts';
import type { Operation } from '../../protocol/operations/operation.ts';
import { withFault } from '../../protocol/transient.ts';

export { faultOf, withFault } from '../../protocol/transient.ts';

/** Returns the error with which an operation was refused, marked as the operation declares. */
export function withFaultOf({ limitPasses }: Operation, error: CordwoodError): CordwoodError {
  return limitPasses === true && error.code === 'LIMIT' ? withFault('passing', error) : error;
}
