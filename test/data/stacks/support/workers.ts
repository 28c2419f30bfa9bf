import type { Client } from '../../../../lib/built-in/client.ts';
import { decodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import type { PartCalls } from '../../../../lib/client/part-calls.ts';
import { Stack, type StackCalls } from '../../../../lib/data/stacks/client/stack.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';

/** Resolves to all stacks with their values, and to all locks under the key `locks`, if there are any. */
export async function contentsOf(client: Client): Promise<Record<string, unknown[]>> {
  const contents: Record<string, unknown[]> = {};
  for await (const { name } of client.stacks()) contents[name] = await client.stack(name).range();
  for await (const { name } of client.locks()) (contents['locks'] ??= []).push(name);
  return contents;
}

/** Ends a client as the death of its process would. */
export function kill(client: Client): void {
  client.warnsOfDropped = false;
  client.end(new CordwoodError('CLOSED', 'the process was killed'));
}

/** Gets a command, and the function that sends it. */
export type Interceptor = (command: unknown[], send: () => Promise<unknown>) => Promise<unknown>;

/** Returns a handle whose worker passes each command to `intercept`. `others` replace further calls. */
export function intercepted<T>(
  client: Client,
  name: string,
  intercept: Interceptor,
  others: Partial<PartCalls> = {},
): Stack<T> {
  const calls = client.partCalls;
  const write: PartCalls['write'] = (options, decode, writeBody) => {
    const body = new ByteWriter();
    writeBody(body);
    const command = decodeValue(body.buffer, 0, body.position) as unknown[];
    return intercept(command, () => calls.write(options, decode, writeBody)) as Promise<never>;
  };
  return new Stack<T>(
    { partCalls: { ...calls, write, ...others } } as Partial<StackCalls> as StackCalls,
    name,
  );
}
