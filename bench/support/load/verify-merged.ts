import type { Client } from '../../../lib/client.ts';
import type { Ledger } from './load-job.ts';

interface MergedCounter {
  add(by?: number): Promise<unknown>;
  get(): Promise<number>;
}

/** The benchmarks also drive other builds, which may have no CRDTs. */
export function mergedCounter(client: object, name: string): MergedCounter {
  if (!('merged' in client)) throw new Error('this build has no CRDTs');
  return (client.merged as { counter(name: string): MergedCounter }).counter(name);
}

/** Checks that a merged counter has counted every acknowledged addition, and none twice. */
export async function verifyMerged(
  client: Client,
  counter: string,
  ledgers: readonly Ledger[],
): Promise<{ readonly verified: number; readonly faults: readonly string[] }> {
  const least = ledgers.reduce((sum, { pushed }) => sum + pushed.size, 0);
  const most = ledgers.reduce((sum, { unknownPushes }) => sum + unknownPushes, least);
  // The client may be connected to a node that gets the last additions a moment later.
  for (const untilMs = performance.now() + 10_000; ;) {
    const value = await mergedCounter(client, counter).get();
    if (value >= least && value <= most) return { verified: least, faults: [] };
    if (value > most || performance.now() > untilMs)
      return { verified: 0, faults: [`the counter is ${value}, after ${least} to ${most} additions`] };
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}
