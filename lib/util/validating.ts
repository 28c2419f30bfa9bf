import { AsyncLocalStorage } from 'node:async_hooks';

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
    // Before Node.js 24, `AsyncLocalStorage` slows down every promise of the process.
    if (--pending === 0) current.disable();
  };
  pending++;
  let result: T | Promise<T> | undefined;
  try {
    return (result = current.run(validation, validate));
  } finally {
    if (result instanceof Promise) result.then(end, end);
    else end();
  }
}
