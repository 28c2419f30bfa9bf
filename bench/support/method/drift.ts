import { setTimeout as delay } from 'node:timers/promises';

/** Waits for a window to pass. Resolves to the rate of `count` in its second half divided by the rate in its first. */
export async function driftDuring(windowMs: number, count: () => number): Promise<number> {
  const half = async (): Promise<number> => {
    const [before, startMs] = [count(), performance.now()];
    await delay(windowMs / 2);
    return (count() - before) / (performance.now() - startMs);
  };
  const first = await half();
  return (await half()) / first;
}
