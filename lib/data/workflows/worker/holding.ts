import { CordwoodError } from '../../../../protocol/errors.ts';
import { cut, describeRun, failureOf } from '../errors.ts';
import type { Head, Held } from '../layout.ts';
import type { RunHold } from '../types.ts';
import type { WorkerContext } from './context.ts';
import type { Hold } from './replay/hold.ts';

const MAX_REASON_LENGTH = 2000;

export function describeHold({ reason, step, error }: Hold): Omit<RunHold, 'sinceMs'> {
  return {
    reason: cut(reason, MAX_REASON_LENGTH),
    step,
    stack: error === undefined ? undefined : failureOf(error).stack,
  };
}

/** Returns what the head keeps of a hold. */
export function heldOf({ store, definition }: WorkerContext, head: Head, hold: Hold): Held {
  const nowMs = store.wallNow();
  return {
    ...describeHold(hold),
    sinceMs: head.held?.sinceMs ?? nowMs,
    retryFrom: hold.retryFrom,
    triedBy: hold.awaits && definition.hash,
    triedMs: hold.awaits === 'a new worker' ? nowMs : undefined,
  };
}

/** Whether this worker would only repeat the attempt that has led to a hold. */
export function wouldRepeat(
  { definition, startedMs }: WorkerContext,
  { triedBy, triedMs = Infinity }: Held,
): boolean {
  return triedBy === definition.hash && startedMs <= triedMs;
}

/** Tells `onError` of a hold, unless `head` had it already. */
export function reportHold(
  { store, onError }: WorkerContext,
  id: string,
  { held }: Head,
  { reason, step, error }: Hold,
): void {
  if (held?.reason === cut(reason, MAX_REASON_LENGTH)) return;
  const message = `${describeRun(store.workflow, id)} is held: ${reason}`;
  onError(
    new CordwoodError('RUN_HELD', message, { cause: error }),
    step === undefined ? { id } : { id, step },
  );
}
