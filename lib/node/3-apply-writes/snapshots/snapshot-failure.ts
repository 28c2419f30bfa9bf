import { CordwoodError, type ErrorCode, messageOf } from '../../../../protocol/errors.ts';
import { type Finding, problem, warning } from '../../../util/finding.ts';

/** The next step after a failed snapshot, by the code of the error. */
const NEXT_STEPS: ReadonlyMap<ErrorCode, string> = new Map<ErrorCode, string>([
  ['DISK_FULL', 'free up space on the disk of this node'],
  ['LOG_FAILED', 'check the disk of this node, then restart the node'],
  ['SNAPSHOT_DAMAGED', 'check the disk of this node: a file on it is damaged'],
  ['MACHINE_FAILED', 'change the state machine so that its state can be saved'],
]);

/** A state machine may throw any value, including the `undefined` of a bare `reject()`. */
export function asError(thrown: unknown): Error {
  return thrown instanceof Error ? thrown : new Error(messageOf(thrown), { cause: thrown });
}

/** An error without a code comes from the state machine. */
export function codeOf(failure: Error): ErrorCode {
  return CordwoodError.is(failure) ? failure.code : 'MACHINE_FAILED';
}

/** Returns what must be done so that the next snapshot can succeed. */
export function nextStep(failure: Error): string {
  return NEXT_STEPS.get(codeOf(failure)) ?? 'restart this node';
}

/** Describes failed snapshots. `inARow` is how many have failed since the last successful one. */
export function failedSnapshots(failure: Error, inARow: number): Finding {
  const what = inARow === 1 ? 'the last snapshot' : `the last ${inARow} snapshots`;
  const message = `${what} could not be taken: ${failure.message}. The log grows until a snapshot succeeds: ${nextStep(failure)}`;
  // A single failure may be transient.
  return (inARow > 1 ? problem : warning)('node', 'SNAPSHOT_FAILED', message);
}
