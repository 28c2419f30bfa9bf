import { isDeepStrictEqual } from 'node:util';
import type { Client } from '../../../../lib/built-in/client.ts';

/**
 * One round of the consumer in docs/stacks.md. `own` must exist. A round that fails is simply repeated.
 *
 * @param move moves a value to `own`, and may wait for one
 */
export async function consumeOne(
  client: Client,
  own: string,
  move: () => Promise<string | undefined>,
  work: (value: string) => void,
): Promise<void> {
  const value = (await client.stack<string>(own).top()) ?? (await move());
  if (value === undefined) return;
  work(value);
  await client.transaction(async (tx) => {
    if (isDeepStrictEqual(await tx.stack(own).top(), value)) await tx.stack(own).pop();
  });
}
