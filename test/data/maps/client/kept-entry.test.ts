// @shares-process
import t from '../../../support/tap.ts';
import { Client } from '../../../../lib/client.ts';
import { startOneNode } from '../../../support/cluster/one-node.ts';
import type { StandardSchema } from '../../../../lib/util/standard-schema.ts';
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

t.test('renewals overtake a write that waits, and do not undo an update behind it', async (t) => {
  await using own = Client.local(node, { timeoutMs: 60_000 });
  const self = await own.map('services').keep('web-6', 'old', { ttlMs: 1500 });
  const validated = Promise.withResolvers<{ value: unknown }>();
  const schema: StandardSchema = {
    '~standard': { version: 1, vendor: 'test', validate: () => validated.promise },
  };
  const slow = own.map('slow', { schema }).put('key', 1);
  const awaitRenewal = async (): Promise<string | undefined> => {
    const { revision } = (await services.entry('web-6'))!;
    const isOver = async (): Promise<boolean> => (await services.entry('web-6'))?.revision !== revision;
    await until('the entry has been renewed, or has expired', isOver);
    return services.get('web-6');
  };
  t.equal(await awaitRenewal(), 'old');
  const updated = self.update('new');
  t.equal(await awaitRenewal(), 'old', 'the update keeps its place');
  validated.resolve({ value: 1 });
  await Promise.all([slow, updated]);
  t.equal(await awaitRenewal(), 'new');
  t.equal(await self.release(), true);
});

t.test('a renewal restores an entry that has been deleted or replaced', async (t) => {
  await using self = await services.keep('web-7', 'mine', { ttlMs: 300 });
  for (const change of [() => services.delete('web-7'), () => services.put('web-7', 'other')]) {
    await change();
    await until('it is back', async () => (await services.get('web-7')) === 'mine');
  }
  t.notOk(self.signal.aborted);
});

t.test('a release is sent although the client closes at once', async (t) => {
  for (const updates of [false, true]) {
    const own = Client.local(node);
    const self = await own.map('services').keep('web-8', 'a');
    const updated = updates ? self.update('b') : undefined;
    const released = self.release();
    await own.close();
    await updated;
    t.strictSame([await released, await services.get('web-8')], [true, undefined]);
  }
});
