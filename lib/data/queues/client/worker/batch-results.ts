import { types } from 'node:util';
import type { Job } from '../job.ts';

const NONE: readonly unknown[] = [];
const REORDERING = ['sort', 'reverse', 'pop'] as const;

/** Calls the handler of a batch. Returns one result for each of `jobs`, or a promise of that. */
export function withResults<Value>(
  jobs: readonly Job<Value>[],
  handler: (jobs: Job<Value>[]) => unknown,
): readonly unknown[] | Promise<readonly unknown[]> {
  const given = [...jobs];
  let isReordered = false;
  // An array that was emptied no longer shows in which order that was done.
  for (const name of jobs.length > 1 ? REORDERING : [])
    Object.defineProperty(given, name, {
      configurable: true,
      writable: true,
      value(this: unknown[], ...inputs: unknown[]): unknown {
        isReordered = true;
        return Reflect.apply(Array.prototype[name], this, inputs);
      },
    });
  const resultsOf = (returned: unknown): readonly unknown[] => {
    if (types.isMap(returned)) return jobs.map((job) => returned.get(job));
    if (!Array.isArray(returned) || returned.length === 0) return NONE;
    const shifted = jobs.length - given.length;
    if (isReordered || given.some((job, i) => job !== jobs[shifted + i]))
      return unassigned(jobs, 'the handler has changed the order of its jobs');
    if (returned.length === jobs.length) return returned;
    return unassigned(jobs, `the handler has returned ${returned.length} results for ${jobs.length} jobs`);
  };
  const returned = handler(given);
  return isThenable(returned) ? Promise.resolve(returned).then(resultsOf) : resultsOf(returned);
}

/** If nobody waits for a result, this is no error: the handler may simply have returned the rows of its last query. */
function unassigned(jobs: readonly Job[], why: string): unknown[] {
  const lost = lostResult(
    `${why}, so the results cannot be matched to the jobs: return a Map from job to result`,
  );
  return jobs.map(() => lost);
}

/** Returns a result that cannot be encoded. Its job is done, and whoever waits for it is told why there is none. */
export function lostResult(why: string): unknown {
  return {
    toJSON(): never {
      throw new TypeError(why);
    },
  };
}

export function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof (value as PromiseLike<unknown> | null | undefined)?.then === 'function';
}
