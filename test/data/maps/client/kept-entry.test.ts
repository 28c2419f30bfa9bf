// @shares-process
import t from '../../../support/tap.ts';
import { Client } from '../../../../lib/client/index.ts';
import { startOneNode } from '../../../support/cluster/one-node.ts';
import { until } from '../../../support/until.ts';

const node = await startOneNode(t);
const client = Client.local(node);
const services = client.map<string>('services');

t.test('an entry lasts as long as it is kept', async (t) => {
  const self = await services.keep('web-1', '10.0.0.5:80', { ttlMs: 300 });
  const first = (await services.entry('web-1'))!;
  t.equal(first.value, '10.0.0.5:80');
  await until('it was renewed for longer than its time to live', async () => {
    const entry = await services.entry('web-1');
    return entry !== undefined && entry.endMs! > first.endMs! + 300;
  });
  await self.update('10.0.0.6:80');
  t.equal(await services.get('web-1'), '10.0.0.6:80');
  t.equal(await self.release(), true);
  t.equal(await services.get('web-1'), undefined);
  t.equal(await self.release(), true, 'a second release has the same answer');
  await t.rejects(self.update('x'), { code: 'CLOSED', outcome: 'not_applied' });
});

t.test('the value of a refused update is not put by a renewal', async (t) => {
  await using self = await services.keep('web-5', 'first', { ttlMs: 300 });
  await Promise.all([
    t.rejects(self.update('aborted', { signal: AbortSignal.abort() }), { code: 'ABORTED' }),
    t.rejects(self.update(Symbol('unwritable') as never)),
  ]);
  const { revision } = (await services.pages('web-5').next()).value!;
  const renewed = await until('a renewal', async () => {
    const entry = await services.entry('web-5');
    return entry !== undefined && entry.revision > revision ? entry : undefined;
  });
  t.equal(renewed.value, 'first');
});

t.test('whoever has taken over the key keeps it', async (t) => {
  const old = await services.keep('web-2', 'old');
  const next = await services.keep('web-2', 'next');
  await old[Symbol.asyncDispose]();
  t.equal(await services.get('web-2'), 'next');
  t.equal(await next.release(), true);
});

t.test('an entry that was not put is not kept, and a closed client keeps none', async (t) => {
  await t.rejects(services.keep('web-3', 'a', { ttlMs: 10 }), {
    code: 'BAD_OPTION',
    message: /ttlMs must be/,
  });
  await t.rejects(services.keep('web-3', 'a', 5000 as never), { code: 'BAD_OPTION' });
  await t.rejects(services.keep('web-3', 'a', { signal: AbortSignal.abort() }), { code: 'ABORTED' });
  const other = Client.local(node);
  const kept = await other.map('services').keep('web-4', 'a', { ttlMs: 300 });
  await other.close();
  await until('it is told', () => kept.signal.aborted);
  t.match(kept.signal.reason, { code: 'CLOSED' });
  await until('the entry has ended', async () => (await services.get('web-4')) === undefined);
  t.equal(await services.get('web-3'), undefined);
});
