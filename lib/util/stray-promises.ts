import type { promiseHooks } from 'node:v8';

type Hooks = typeof promiseHooks;

/** Null on a runtime whose hooks are missing or do nothing, as on Bun and Deno. */
let hooks: Hooks | null | undefined;

function ignore(): void {}

/** Whether `withoutStrayRejections` can keep its promise on this runtime. */
export function canCatchStrays(): boolean {
  if (hooks === undefined)
    try {
      const { promiseHooks: found } = process.getBuiltinModule('node:v8');
      const made: Promise<unknown>[] = [];
      const stop = found.onInit((promise) => void made.push(promise)) as () => void;
      void Promise.resolve();
      stop();
      hooks = made.length > 0 ? found : null;
    } catch {
      hooks = null;
    }
  return hooks !== null;
}

/**
 * Calls code that may drop promises. If those reject, the process continues. Whoever awaits one still gets
 * its error.
 */
export function withoutStrayRejections<T>(run: () => T): T {
  if (!canCatchStrays()) return run();
  const made: Promise<unknown>[] = [];
  const stop = hooks!.onInit((promise) => void made.push(promise)) as () => void;
  try {
    return run();
  } finally {
    stop();
    for (const promise of made) void Promise.prototype.then.call(promise, undefined, ignore);
  }
}
