import { getEventListeners } from 'node:events';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import type { Test } from 'tap';
import { Client } from '../../../../lib/index.ts';
import { startOneNode } from '../../../support/cluster/one-node.ts';
import { until } from '../../../support/until.ts';

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

export type Start = (client: Client, handler: () => void, signal: AbortSignal) => Promise<unknown>;
export const ENDINGS = ['abort', 'close'] as const;

/** Ends a worker, and checks that neither its client nor its signal keeps it in memory. `start` resolves at that end, unless `resolvesAtStart`. */
export async function checkCollected(
  t: Test,
  start: Start,
  ending: (typeof ENDINGS)[number],
  resolvesAtStart = false,
): Promise<void> {
  const node = await startOneNode(t);
  await using permanent = Client.local(node);
  const stop = new AbortController();
  const runWorker = async (): Promise<WeakRef<object>> => {
    const client = ending === 'close' ? Client.local(node) : permanent;
    const handler = (): void => undefined;
    const working = start(client, handler, stop.signal);
    // A stack's worker needs two commits to start.
    if (resolvesAtStart) await working;
    else for (let commits = 0; commits < 4; commits++) await client.queue('other').push(1);
    // An error as the reason would refer to the functions on its stack.
    if (ending === 'abort') stop.abort('stopped');
    else await client.close();
    await working;
    return new WeakRef(handler);
  };
  const handler = await runWorker();
  await until('the handler has been collected', () => {
    collectGarbage();
    return handler.deref() === undefined;
  });
  t.equal(getEventListeners(stop.signal, 'abort').length, 0);
}
