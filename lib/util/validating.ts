import { AsyncLocalStorage } from 'node:async_hooks';

/** The place of a write in the order of calls, while its value is being validated. */
export interface Reservation {
  /** Rejects if the place cannot be kept: at the call's timeout or signal, or if the client closes. It never resolves. */
  readonly lost: Promise<never>;
  /** Gives the place to the calls that `makeCalls` makes. Returns `lost` if it is too late for that. */
  fill<T>(makeCalls: () => Promise<T>): Promise<T>;
  /** Gives up the place, unless it has been filled. */
  cancel(): void;
}

const current = new AsyncLocalStorage<{ isPending: boolean }>();
let pending = 0;

/** Whether the caller is code of a schema whose validation has not ended. */
export function isValidating(): boolean {
  return pending > 0 && current.getStore()?.isPending === true;
}

/** Runs a validation, so that `isValidating` recognises the calls that it makes, also after an `await`. */
export function asValidation<T>(validate: () => T | Promise<T>): T | Promise<T> {
  const validation = { isPending: true };
  const end = (): void => {
    validation.isPending = false;
    pending--;
  };
  pending++;
  let result: T | Promise<T> | undefined;
  try {
    return (result = current.run(validation, validate));
  } finally {
    if (typeof (result as Promise<T> | undefined)?.then === 'function') (result as Promise<T>).then(end, end);
    else end();
  }
}
