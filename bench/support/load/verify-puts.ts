import type { Client } from '../../../lib/client.ts';
import type { Ledger } from './load-job.ts';
import { NumberSet, numberOf, workerOf } from './values.ts';

/**
 * Number of keys between which each worker rotates. It exceeds the number of calls in flight, so that there are never
 * two puts of a key in flight at once.
 */
export const KEYS = 100_000;

/** Values that existed before a load contain this in place of a worker's number. */
export const PREFILL_WORKER = 0xffff_fff0;

/** Returns the key of a value, from the worker that puts it and its number. */
export function keyOf(worker: number, number: number): string {
  return `${worker}/${String(number % KEYS).padStart(6, '0')}`;
}

/**
 * Checks that each key has its last value: the last one that was acknowledged, or a later one with an unknown outcome.
 */
export async function verifyPuts(
  client: Client,
  map: string,
  ledgers: readonly Ledger[],
): Promise<{ readonly verified: number; readonly faults: readonly string[] }> {
  const found = new Map<string, number>();
  const faults: string[] = [];
  for await (const { key, value } of client.map<Uint8Array>(map).list()) {
    const number = numberOf(value);
    if (keyOf(workerOf(value), number) !== key) faults.push(`${key} has a value that was put elsewhere`);
    found.set(key, number);
  }
  let verified = 0;
  for (const { worker, made, pushed } of ledgers) {
    const acknowledged = new NumberSet(pushed.bits, pushed.size);
    for (let last = made - 1; last >= Math.max(0, made - KEYS); last--) {
      let number = last;
      while (number >= 0 && !acknowledged.has(number)) number -= KEYS;
      if (number < 0) continue;
      if ((found.get(keyOf(worker, last)) ?? -1) >= number) verified++;
      else faults.push(`${keyOf(worker, last)} does not have its last value, number ${number}`);
    }
  }
  return { verified, faults: faults.slice(0, 10) };
}
