import type { Client } from '../../../../lib/built-in/client.ts';

/**
 * One round of the consumer that docs/http.md describes. A round that fails is simply repeated.
 *
 * @param prefix the beginning of the names of the consumer's stacks
 * @param move moves a value to a new stack with that prefix, and may wait for one
 */
export async function consumeOne(
  client: Client,
  prefix: string,
  move: () => Promise<unknown>,
  work: (value: string) => void,
): Promise<void> {
  for await (const { name } of client.stacks(prefix)) {
    const value = await client.stack<string>(name).top();
    if (value !== undefined) work(value);
    await client.stack(name).drop();
  }
  await move();
}
