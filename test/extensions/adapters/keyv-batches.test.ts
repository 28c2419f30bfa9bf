// @shares-process
import { Keyv } from 'keyv';
import t from '../../support/tap.ts';
import { KeyvCordwood } from '../../../lib/extensions/adapters/keyv.ts';
import { startTestNode } from '../../../lib/testing.ts';

const { client } = await startTestNode({ after: (close) => t.teardown(close) });

t.test('drain waits for all batches of a call, and for the writes behind it', async (t) => {
  const store = new KeyvCordwood(client, { maxBytes: 1e9 });
  // Keyv's own `setMany` awaits its hooks first, so `drain` could not know of the call yet.
  const adapter = new Keyv(store, { namespace: 'batches' }).store;
  const keys = Array.from({ length: 3001 }, (_, i) => String(i));
  const calls = {
    setMany: () => adapter.setMany(keys.map((key) => ({ key, value: 1 }))),
    deleteMany: () => store.deleteMany(keys),
    clear: () => Promise.all([store.set('a', 1), store.clear(), store.set('b', 1)]),
  };
  for (const [name, call] of Object.entries(calls)) {
    let hasEnded = false;
    const ended = call().then(() => (hasEnded = true));
    await client.drain();
    await new Promise(setImmediate);
    t.ok(hasEnded, name);
    await ended;
  }
});
