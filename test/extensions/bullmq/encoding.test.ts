// @shares-process
// The bytes that the part writes by hand are those of the strings and lists that they stand for.
import assert from 'node:assert';
import t from '../../support/tap.ts';
import { List, type QueueEvent } from '../../../lib/extensions/bullmq/state/calls.ts';
import * as encoding from '../../../lib/extensions/bullmq/state/encoding.ts';
import { QueueRecord, sortable } from '../../../lib/extensions/bullmq/state/records.ts';
import type { ByteCollection, KeyBytes } from '../../../lib/machine/defined/collection.ts';
import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import fc from '../../support/fast-check.ts';
import { DrivenPart, newJob } from './support/driven-part.ts';

const texts = fc.oneof(
  fc.string({ maxLength: 80, size: 'max' }),
  fc.string({ unit: fc.constantFrom('a', '"', '\\', '\0', '\n', '\x7f', 'é', '\u0141', '😀') }),
);
const numbers = fc.oneof(fc.nat(300), fc.nat(70_000), fc.maxSafeNat());
const textOf = (key: KeyBytes | string): string =>
  typeof key === 'string' ? key : key.buffer.toString('utf8', 0, key.position);

t.test('keys', async (t) => {
  const property = fc.property(texts, texts, numbers, numbers, (name, id, eventMs, events) => {
    const queue = Object.assign(new QueueRecord(name), { eventMs, events });
    assert.equal(textOf(encoding.queueKey(name)), name);
    assert.equal(textOf(encoding.jobKey(queue, id) ?? `${name}:${id}`), `${name}:${id}`);
    assert.equal(textOf(encoding.listKey(queue, List.failed, id)), `5${name}\0${id}`);
    assert.equal(textOf(encoding.lastEventKey(queue)), `${name}\0${sortable(eventMs)}${sortable(events)}`);
  });
  await t.resolves(fc.assert(property, { numRuns: 200 }));
  t.equal(
    encoding.jobKey(new QueueRecord('q'), 'a\0b'),
    null,
    'a key that needs a hash is left to the store',
  );
});

t.test('queues', async (t) => {
  const property = fc.property(numbers, numbers, numbers, (lastId, eventSize, more) => {
    const windowEndMs = more === 0 ? 2 ** 60 : more;
    const queue = Object.assign(new QueueRecord('q'), { lastId, eventSize, windowEndMs, isPaused: true });
    const back = new QueueRecord('q');
    encoding.decodeQueue(encoding.encodeQueue(queue), back);
    assert.deepStrictEqual(back, queue);
  });
  await t.resolves(fc.assert(property, { numRuns: 200 }));
});

t.test('events', async (t) => {
  const event = fc.tuple(texts, fc.option(texts), fc.oneof(texts, numbers));
  const property = fc.property(fc.array(event, { minLength: 1, maxLength: 3 }), (run: QueueEvent[]) => {
    let stored: number[] = [];
    const table = {
      set: (_: string, json: string) => (stored = [...encodeValue(json)]),
      setEncoded: (_: string, { buffer, position }: ByteWriter, start: number) =>
        (stored = [...buffer.subarray(start, position)]),
    };
    const json = JSON.stringify(run);
    assert.equal(encoding.storeRun(table as unknown as ByteCollection<string>, 'key', run), json.length);
    assert.deepStrictEqual(stored, [...encodeValue(json)]);
  });
  await t.resolves(fc.assert(property, { numRuns: 300 }));
});

t.test('a job is found by its key, whichever part of that is the name of its queue', async (t) => {
  const part = new DrivenPart();
  const ids = part.send('addFlow', 1, [
    ['bull:q:a', newJob('b')],
    ['bull:q', newJob('a:b')],
  ]);
  t.strictSame(ids, ['b', 'a:b']);
  t.equal(part.ask('job', 'a:b')![0], 'b');
  t.equal(part.ask('counts', null)[List.wait], 0);
});
