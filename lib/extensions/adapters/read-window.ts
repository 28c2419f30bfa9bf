import type { Counter, ExpiringCount } from '../../client/index.ts';

/** Resolves to a counter's value and the time that it has left; to undefined if nothing is counted. */
export async function readWindow(counter: Counter): Promise<ExpiringCount | undefined> {
  if ((await counter.get()) === 0) return undefined;
  // Only a write tells the time. If the window has just ended, the one that this opens is over at once.
  const count = await counter.addExpiring(0, 1);
  return count.value === 0 ? undefined : count;
}
