import { getEventListeners } from 'node:events';
import { BullConnection } from '../../lib/extensions/bullmq/client/bull-connection.ts';
import { Client } from '../../lib/index.ts';
import { startOneNode } from '../support/cluster/one-node.ts';
import t from '../support/tap.ts';

/** What a signal retains: its listeners, and the record that `AbortSignal.any` keeps of derived signals. */
function retainedBy(signal: AbortSignal): unknown[] {
  const key = Object.getOwnPropertySymbols(signal).find(
    ({ description }) => description === 'kDependantSignals',
  );
  const records = (Reflect.get(signal, key!) ?? []) as Iterable<unknown>;
  return [...getEventListeners(signal, 'abort'), ...records];
}

t.test('a derived signal counts as retained', async (t) => {
  const { signal } = new AbortController();
  AbortSignal.any([signal]).addEventListener('abort', () => undefined);
  t.equal(retainedBy(signal).length, 1);
});

const ITERATORS: Record<string, (client: Client, signal: AbortSignal) => AsyncGenerator<unknown, void>> = {
  watch: (client, signal) => client.map('m').watch('', { initial: true, progress: true, signal }),
  observe: (client, signal) => client.election('e').observe({ signal }),
};

t.test('a signal retains nothing of the iterators and subscriptions that have ended', async (t) => {
  const node = await startOneNode(t);
  const { signal } = new AbortController();
  for (const [name, open] of Object.entries(ITERATORS)) {
    await using client = Client.local(node);
    await open(client, signal).return();
    t.strictSame(retainedBy(signal), [], `${name}, left before its first item`);
    const items = open(client, signal);
    await items.next();
    await client.close();
    await t.rejects(items.next(), { code: 'CLOSED' });
    t.strictSame(retainedBy(signal), [], `${name}, ended by an error`);
  }
  await using client = Client.local(node);
  const subscription = await client.topic('t').subscribe(() => undefined, { signal });
  await subscription.close();
  t.strictSame(retainedBy(signal), [], 'subscribe');
});

t.test('a signal retains nothing of a BullMQ connection attempt', async (t) => {
  const { signal } = new AbortController();
  const connection = BullConnection.of({ addresses: [], signal });
  const user = { onOutage: (): void => undefined };
  connection.acquire(user);
  await t.rejects(connection.connect({}));
  await connection.release(user);
  t.strictSame(retainedBy(signal), []);
});
