import { CordwoodError } from '../../../../../protocol/errors.ts';
import { cut, describeRun, failureOf } from '../../errors.ts';
import type { Head } from '../../layout.ts';
import type { RunHold } from '../../types.ts';
import type { WorkerContext } from '../context.ts';
import type { HoldCause } from '../replay/hold.ts';
import { headShowsDeclared } from './adoption.ts';

const MAX_REASON_LENGTH = 2000;
/** The pause before a held step is tried for the second time. It doubles. */
const FIRST_PAUSE_MS = 5000;
const MAX_PAUSE_MS = 3_600_000;

export function describeHold({ reason, step, error }: HoldCause): Omit<RunHold, 'sinceMs'> {
  return {
    reason: cut(reason, MAX_REASON_LENGTH),
    step,
    stack: error === undefined ? undefined : failureOf(error).stack,
  };
}

/** Returns the head of a run that is held. The restrictions of an earlier hold remain when the reason changes. */
export function withHold(
  { store, definition }: WorkerContext,
  head: Head,
  hold: HoldCause,
  isAsleep?: true,
): Head {
  const { held, tried } = head;
  const { step, awaits, olderVersion } = hold;
  const atMs = store.wallNow();
  const count = tried !== undefined && tried.step === step ? tried.count + 1 : 1;
  return {
    ...head,
    isDeclared: headShowsDeclared(head),
    tried: awaits === undefined ? tried : { step, code: definition.identity, atMs, count },
    doubted: hold.doubted,
    held: {
      ...describeHold(hold),
      sinceMs: held?.sinceMs ?? atMs,
      retryFrom: hold.retryFrom,
      awaits: held?.awaits === 'a higher version' ? held.awaits : awaits,
      beforeError: held?.beforeError ?? hold.beforeError,
      isDivergence: hold.missed && true,
      isAsleep,
      rollback:
        olderVersion === undefined
          ? undefined
          : { version: olderVersion, earlier: held?.rollback === undefined ? held : held.rollback.earlier },
    },
  };
}

/** Whether this worker must not repeat the attempt that has led to a hold, or not yet. */
export function mustWait(
  { definition, startedMs, store }: WorkerContext,
  { held, tried, version = 0 }: Head,
): boolean {
  if (held?.awaits === undefined) return false;
  if (held.awaits === 'a higher version') return definition.version <= version;
  const { code, atMs, count } = tried!;
  if (count > 1 && store.wallNow() < atMs + Math.min(FIRST_PAUSE_MS * 2 ** (count - 2), MAX_PAUSE_MS))
    return true;
  return code === definition.identity && (held.awaits === 'other code' || startedMs <= atMs);
}

/**
 * Reports a hold to `onError`, unless `head` had it already. It compares the stored reason, so rewording a
 * reason causes existing holds to be reported again.
 */
export function reportHold(
  { store, onError }: WorkerContext,
  id: string,
  { held }: Head,
  { reason, step, error }: HoldCause,
): void {
  if (held?.reason === cut(reason, MAX_REASON_LENGTH)) return;
  const message = `${describeRun(store.workflow, id)} is held: ${reason}`;
  onError(
    new CordwoodError('RUN_HELD', message, { cause: error }),
    step === undefined ? { id } : { id, step },
  );
}
