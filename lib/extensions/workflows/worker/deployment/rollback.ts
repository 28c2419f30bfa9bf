import type { Definition } from '../../client/definition.ts';
import type { Head } from '../../layout.ts';
import type { HoldCause } from '../replay/hold.ts';

/*
 * Runs that have a higher version than the code. A replay cannot show that older code fits such a run: a step may have kept
 * its name, and left part of its work to a later step that the run has not reached.
 */

export function isNewerRun(definition: Definition, { version = 0 }: Head): boolean {
  return version > definition.version;
}

/** Whether this code must not continue the run, even if it fits the journal. */
export function isTooOldFor(definition: Definition, head: Head): boolean {
  return isNewerRun(definition, head) && head.acceptedVersion !== definition.version;
}

/** `difference`: what a replay with this code has found wrong, if anything. */
function describeNewerRun(definition: Definition, { version }: Head, difference?: string): string {
  return (
    `the run has version ${version}, but the code has the older version ${definition.version}` +
    `${difference === undefined ? '' : `, and ${difference}`}. Deploy version ${version} again, or a higher version that keeps ` +
    'its path for this run. Resume the run only if the older code can finish it: work that only the newer code does is then skipped'
  );
}

/** Returns the hold of a run for which the code `isTooOldFor`. It keeps what a replay has `found`, so that one `resume` waives both. */
export function rollbackHold(definition: Definition, head: Head, found: HoldCause | undefined): HoldCause {
  return {
    kind: 'held',
    reason: describeNewerRun(definition, head, found?.difference ?? found?.reason),
    step: found?.step,
    missed: found?.missed,
    olderVersion: definition.version,
    retryFrom: head.retryFrom ?? head.held?.retryFrom,
  };
}

/** Replaces the advice to roll the code back or to raise its version, if the code is older than the run. */
export function withRollbackAdvice(definition: Definition, head: Head, hold: HoldCause): HoldCause {
  if (hold.difference === undefined || !isNewerRun(definition, head)) return hold;
  return { ...hold, reason: describeNewerRun(definition, head, hold.difference), difference: undefined };
}

/** Whether the run is held for a version that this code has. The hold that it had before then applies again. */
export function endsRollback(definition: Definition, head: Head): boolean {
  return head.held?.rollback !== undefined && !isNewerRun(definition, head);
}
