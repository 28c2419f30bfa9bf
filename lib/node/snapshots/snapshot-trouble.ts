import { CordwoodError } from '../../../protocol/errors.ts';
import type { ErrorCode } from '../../../protocol/errors.ts';

/** The reason why the log cannot be shortened. */
export interface SnapshotTrouble {
  readonly code: 'SNAPSHOT_FAILED' | 'SNAPSHOT_SLOW';
  /** Whether the problem will not go away by itself, as far as can be told. */
  readonly isLasting: boolean;
  /** Describes the problem, its consequences and the next step. */
  readonly message: string;
}

/** The next step after a failed snapshot, by the code of the error. */
const NEXT_STEPS: ReadonlyMap<ErrorCode, string> = new Map<ErrorCode, string>([
  ['DISK_FULL', 'make room on the disk of this node'],
  ['LOG_FAILED', 'look at the disk of this node, then restart it'],
  ['SNAPSHOT_DAMAGED', 'look at the disk of this node: what it reads back differs from what it wrote'],
  ['MACHINE_FAILED', 'change the state machine so that its state can be saved'],
]);

/** Returns what must be done so that the next snapshot can succeed. */
export function nextStep(failure: Error): string {
  // An error without a code comes from the state machine.
  const code = CordwoodError.is(failure) ? failure.code : 'MACHINE_FAILED';
  return NEXT_STEPS.get(code) ?? 'restart this node';
}

/** Describes failed snapshots. `inARow` is how many have failed since the last successful one. */
export function failedSnapshots(failure: Error, inARow: number): SnapshotTrouble {
  const what = inARow === 1 ? 'the last snapshot' : `the last ${inARow} snapshots`;
  const message = `${what} could not be taken: ${failure.message}. The log grows until one can: ${nextStep(failure)}`;
  return { code: 'SNAPSHOT_FAILED', isLasting: inARow > 1, message };
}

/** The problem if a snapshot is due while the last one has not ended. */
export const slowSnapshot: SnapshotTrouble = {
  code: 'SNAPSHOT_SLOW',
  isLasting: false,
  message:
    'the log grows faster than a snapshot is written: look at the disk of this node, and at what else uses it; ' +
    'or send less',
};
