import type { Runtime } from '../../util/runtime.ts';

/** As long as a closing node waits for a chunk of its last snapshot. */
const WAIT_MS = 10_000;

/** A view does not name its machine, so this has the work of all machines in this thread. */
const unfinished = new Set<Promise<unknown>>();

/** Notes a read or a release of a snapshot that nobody awaits any more. It still uses the resources of its machine. */
export function noteAbandoned(work: Promise<unknown>): void {
  unfinished.add(work);
  const forget = (): void => void unfinished.delete(work);
  work.then(forget, forget);
}

/** Resolves when the abandoned work has ended. Work that hangs must not prevent a shutdown, so it is awaited only once. */
export async function abandonedWorkEnded(runtime: Runtime): Promise<void> {
  const awaited = [...unfinished];
  if (awaited.length === 0) return;
  const { promise: late, resolve } = Promise.withResolvers<null>();
  const cancelTimer = runtime.timer(WAIT_MS, () => resolve(null));
  await Promise.race([Promise.allSettled(awaited), late]);
  cancelTimer();
  for (const work of awaited) unfinished.delete(work);
}
