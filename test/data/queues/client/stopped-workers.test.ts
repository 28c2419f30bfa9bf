import { getEventListeners } from 'node:events';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { Client } from '../../../../lib/index.ts';
import { startOneNode } from '../../../support/cluster/one-node.ts';
import t from '../../../support/tap.ts';
import { until } from '../../../support/until.ts';

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

type Start = (client: Client, handler: () => void, signal: AbortSignal) => Promise<unknown>;

const WORKERS: Record<string, Start> = {
  queue: (client, handler, signal) => client.queue('q').work(handler, { signal }),
  workflow: (client, onError, signal) =>
    client.workflow('w', { strict: true }, () => 1).work({ onError, signal }),
  cron: (client, handler, signal) => client.cron('0 0 1 1 *', { signal }, handler),
};

for (const [name, start] of Object.entries(WORKERS))
  for (const ending of ['abort', 'close'])
    t.test(`a ${name} worker is garbage collected after ${ending}`, async (t) => {
      const node = await startOneNode(t);
      await using permanent = Client.local(node);
      const stop = new AbortController();
      const runWorker = async (): Promise<WeakRef<object>> => {
        const client = ending === 'close' ? Client.local(node) : permanent;
        const handler = (): void => undefined;
        const working = start(client, handler, stop.signal);
        await (name === 'cron' ? working : client.queue('other').push(1));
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
    });
