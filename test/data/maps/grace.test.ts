// @shares-process
import assert from 'node:assert/strict';
import t from '../../support/tap.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import { decodeValue, encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import type { PartCalls } from '../../../lib/client/part-calls.ts';
import { unexpiredEntry, unexpiredValue } from '../../../lib/data/maps/client/unexpired.ts';
import { SimulatedCluster } from '../../support/cluster/simulated-cluster.ts';

t.test('after an election, only a map with grace serves what has expired', async (t) => {
  const simulation = new SimulatedCluster();
  const client = simulation.client();
  const [strict, cache] = [client.map('m', { grace: false }), client.cache('c', { ttlMs: 11_000 })];
  await simulation.run(3000);
  for (const [key, ttlMs] of Object.entries({ brief: 11_000, long: 600_000, stays: undefined }))
    void strict.put(key, 1, { ttlMs });
  void cache.set('code', 1);
  await simulation.run(10_000);
  simulation.leader!.crash(false);
  await simulation.run(3500);
  const keys = async (): Promise<unknown> =>
    (await strict.pages('', { pageSize: 5 }).next()).value?.entries.map(({ key }) => key);
  const reads = Promise.all([
    client.map('m').get('brief'),
    strict.get('brief'),
    strict.entry('brief'),
    strict.get('long'),
    keys(),
    cache.get('code'),
    cache.fetch('code', () => 2),
  ]);
  await simulation.run(1000);
  t.strictSame(await reads, [1, undefined, undefined, 1, ['long', 'stays'], undefined, 2]);
  const throwing = Object.defineProperty({}, 'level', { get: () => assert.fail('a getter') });
  await t.rejects(strict.get('long', throwing), { message: 'a getter' }, 'a get never throws synchronously');
  t.throws(() => client.map('m', { grace: 'no' as never }), { code: 'BAD_OPTION' });
});

t.test('if a node refuses the field `unexpired`, the clock of the client decides', async (t) => {
  const callsAt = (nowMs: number, refusal: number = Status.badCommand): PartCalls => {
    const read: PartCalls['read'] = async (_options, decode, writeBody) => {
      const out = new ByteWriter();
      writeBody(out);
      const hasField = (decodeValue(out.take()) as unknown[]).length > 3;
      const answer = encodeValue(hasField ? 'refused' : [7, 1000, 'value']);
      return decode(hasField ? refusal : Status.ok, answer, 0, answer.length);
    };
    return { read, runtime: { wallNow: () => nowMs } } as PartCalls;
  };
  t.equal(await unexpiredValue(callsAt(999), 'm', 'k', undefined), 'value');
  t.equal(await unexpiredValue(callsAt(1000), 'm', 'k', undefined), undefined);
  t.match(await unexpiredEntry(callsAt(999), 'm', 'k', undefined), { value: 'value', revision: 7 });
  t.equal(await unexpiredEntry(callsAt(1000), 'm', 'k', undefined), undefined);
  await t.rejects(unexpiredValue(callsAt(0, Status.conflict), 'm', 'k', undefined), { code: 'CONFLICT' });
});
