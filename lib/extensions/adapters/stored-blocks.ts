import { createHash, randomInt } from 'node:crypto';
import type { CallOptions } from '../../client/options.ts';
import type { Client } from '../../built-in/client.ts';
import type { Counter, ExpiringCount } from '../../data/counters/client/counter.ts';
import { MAX_COUNTER_NAME_BYTES } from '../../data/counters/operations.ts';
import { readWindow } from './read-window.ts';

/*
 * rate-limiter-flexible expresses a block as a counter that is over its limit and has another lifetime. A second counter,
 * the mark, records that it is a block. Each block gives the mark a new random value, so that a transaction which has read
 * the mark conflicts with a concurrent block, but not with the hits of a busy key.
 */

/** No key's counter has such a name, because a key with a zero character is stored as its hash. */
const MARK_SUFFIX = '\0block';

export interface CounterChange {
  readonly value: number;
  readonly ttlMs: number;
  readonly isBlock: boolean;
  /** Whether `blockDuration` has caused the change, and not a call of `block` or `set`. */
  readonly isAutomatic: boolean;
}

/** Replaces a counter's value and lifetime, and resolves to its state. An automatic block never shortens a stored block. */
export async function replaceCounter(
  client: Client,
  counter: Counter,
  { value, ttlMs, isBlock, isAutomatic }: CounterChange,
  options: CallOptions | undefined,
): Promise<ExpiringCount> {
  // Only a write reports the remaining time, so that cannot be read inside the transaction.
  for (let checkedMark = 0; ;) {
    const newMark = await client.transaction(async (tx) => {
      const mark = tx.counter(markOf(counter.name));
      const found = isAutomatic ? await mark.get() : 0;
      if (found !== 0 && found !== checkedMark) return found;
      tx.counter(counter.name).delete();
      tx.counter(counter.name).add(value, { ttlMs });
      mark.delete();
      if (isBlock) mark.add(randomInt(1, 2 ** 32), { ttlMs });
      return null;
    }, options);
    if (newMark === null) return { value, remainingMs: ttlMs };
    const stored = await readWindow(counter);
    if (stored !== undefined && stored.remainingMs > ttlMs) return stored;
    checkedMark = newMark;
  }
}

/** Deletes a counter and its mark, and resolves to whether the counter existed. */
export async function deleteCounter(client: Client, counter: Counter): Promise<boolean> {
  const [, existed] = await Promise.all([client.counter(markOf(counter.name)).delete(), counter.delete()]);
  return existed;
}

/** The mark's name begins like the counter's, so that a permission for a prefix covers both. */
function markOf(name: string): string {
  if (Buffer.byteLength(name) + MARK_SUFFIX.length <= MAX_COUNTER_NAME_BYTES) return name + MARK_SUFFIX;
  const hash = createHash('sha256').update(name).digest('base64url');
  return Buffer.from(name).toString('utf8', 0, 200) + hash + MARK_SUFFIX;
}
