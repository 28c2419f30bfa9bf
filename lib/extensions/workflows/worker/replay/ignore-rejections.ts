import { AsyncLocalStorage, createHook } from 'node:async_hooks';
import { inEmptyContext } from '../../../../util/empty-context.ts';
import { soon } from '../../../../util/runtime.ts';

const isIgnored = new AsyncLocalStorage<true>();
const ignore = (): void => undefined;

/**
 * Calls `code`, and marks every promise that it creates as handled. Without an event, a workflow's code takes paths that it never
 * took, and may throw where nothing awaits it. That would end the worker's process, and then that of each worker which takes the job.
 */
export async function ignoreRejections<Result>(code: () => Promise<Result>): Promise<Result> {
  const hook = createHook({
    init(_id, type, _trigger, promise) {
      if (type !== 'PROMISE' || isIgnored.getStore() !== true) return;
      // Later, because the constructor has not finished. Not `catch`, because a wait takes a call of its `then` for a read.
      inEmptyContext(() => soon(() => void Promise.prototype.then.call(promise, undefined, ignore)));
    },
  }).enable();
  try {
    return await isIgnored.run(true, code);
  } finally {
    // The code may continue until the microtasks have run.
    await new Promise((resolve) => process.nextTick(resolve));
    hook.disable();
  }
}
