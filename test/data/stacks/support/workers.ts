import type { Client } from '../../../../lib/built-in/client.ts';
import { decodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import type { PartCalls } from '../../../../lib/client/part-calls.ts';
import { Stack } from '../../../../lib/data/stacks/client/stack.ts';
import type { StackClient } from '../../../../lib/data/stacks/client/stack-client.ts';
import { StackOp } from '../../../../lib/data/stacks/operations.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { SimulatedCluster } from '../../../support/cluster/simulated-cluster.ts';

export const unknown = (): Promise<never> =>
  Promise.reject(new CordwoodError('TIMEOUT', 'no answer', { outcome: 'unknown' }));
export const isTake = ([op, name]: unknown[]): boolean => op === StackOp.move && name === 's';
export const isFinish = ([op, name]: unknown[]): boolean =>
  op === StackOp.trim && !(name as string).endsWith('/0');

type Contents = Record<string, unknown[]>;

interface Started {
  readonly cluster: SimulatedCluster;
  readonly client: Client;
  readonly signal: AbortSignal;
  readonly contents: () => Promise<Contents>;
  /** Aborts `signal`, waits for the workers, and resolves to what is left. */
  readonly stop: (...workers: Promise<void>[]) => Promise<Contents>;
}

/** Starts a cluster whose stack `s` has these values. */
export async function start(values: unknown[]): Promise<Started> {
  const cluster = await SimulatedCluster.start();
  const client = cluster.client();
  if (values.length > 0) await cluster.settle(client.stack('s').pushMany(values));
  const stopping = new AbortController();
  const contents = (): Promise<Contents> => cluster.settle(contentsOf(client));
  const stop = async (...workers: Promise<void>[]): Promise<Contents> => {
    stopping.abort();
    await cluster.settle(Promise.all(workers));
    return contents();
  };
  return { cluster, client, signal: stopping.signal, contents, stop };
}

/** Resolves to all stacks with their values, and to all locks under the key `locks`, if there are any. */
export async function contentsOf(client: Client): Promise<Contents> {
  const contents: Contents = {};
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
    { partCalls: { ...calls, write, ...others }, whyNot: () => null } as Partial<StackClient> as StackClient,
    name,
  );
}
