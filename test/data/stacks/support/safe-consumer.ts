import type { Client } from '../../../../lib/built-in/client.ts';

/**
 * One round of the consumer in docs/stacks.md. A round that fails is simply repeated.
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
    work((await client.stack<string>(name).top())!);
    await client.stack(name).drop();
  }
  await move();
}
