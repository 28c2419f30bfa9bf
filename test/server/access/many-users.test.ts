// @shares-process
// What one app or a large --auth file must not cost the others.
import t from '../../support/tap.ts';
import { shareOneNode } from '../../data/namespaces/support/tenants.ts';
import { until } from '../../support/until.ts';

const shared = await shareOneNode(t, { limits: { maxUnansweredRequests: 50 } });
const { node, file } = shared;

t.test('the idle consumers of one app do not keep the requests of another from being read', async (t) => {
  const greedy = await (await shared.user('greedy', { namespace: 'greedy' })).connect();
  const shop = await (await shared.user('shop', { namespace: 'shop' })).connect();
  const stop = new AbortController();
  const pops = Promise.allSettled(
    Array.from({ length: 60 }, (_, i) =>
      greedy.stack(`reply/${i}`).pop({ waitMs: 600_000, signal: stop.signal }),
    ),
  );
  await until('all wait', () => node.metrics().takers === 60);
  await t.resolves(shop.map('pages').put('home', 'x'.repeat(10_000)));
  stop.abort();
  await pops;
});

t.test('users whose entries differ only in names each get their own mistakes', async (t) => {
  const entries = {
    ann: { role: 'wroker', name: 'a' },
    bob: { role: 'wroker', name: 'b' },
    cat: { role: 'worker', name: 'c' },
    dan: { kind: 'bullmq' },
    eve: { kind: 'bullmq', name: 'e' },
  };
  for (const [name, grant] of Object.entries(entries)) {
    file.add(name, ['read', 'write']);
    file.users[name]!.only = [grant];
  }
  await shared.reload();
  const { findings } = node.explain();
  t.strictSame(
    findings.filter(({ code }) => code === 'AUTH_FILE').map(({ message }) => message.split(' ')[0]),
    ['ann', 'bob', 'eve'],
  );
});
