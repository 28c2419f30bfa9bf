import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { decode } from '@msgpack/msgpack';
import t from '../../support/tap.ts';
import { readInput } from '../../../lib/machine/defined/read-input.ts';
import { decodeOrKeep } from '../../../lib/machine/shared/answer-value.ts';
import { copyOf } from '../../../protocol/byte-writer.ts';
import { decodeValue, encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { MAX_ANSWER_DEPTH, MAX_RESPONSE_DEPTH, msgpackEnd } from '../../../protocol/msgpack/msgpack-scan.ts';
import { readPlain } from '../../../protocol/msgpack/plain-reader.ts';
import fc, { anyCharacter } from '../../support/fast-check.ts';
import { Random } from '../../support/random.ts';
import { oddMsgpack, outcomeOf } from '../support/odd-msgpack.ts';

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

const padded = (bytes: Uint8Array): Buffer => Buffer.concat([Buffer.of(1), bytes, Buffer.alloc(9, 1)]);
const read = (bytes: Uint8Array): unknown => readPlain(padded(bytes), 1, 1 + bytes.length, 64, copyOf);

t.test('the values that programs store are read in one pass', async (t) => {
  const scalars = fc.oneof(
    fc.constantFrom(null, true, false, 'a\ufffd\ufeff'),
    fc.oneof(fc.maxSafeInteger(), fc.integer({ min: -70_000, max: 70_000 }), fc.double()),
    fc.oneof(fc.string({ maxLength: 300, size: 'max' }), fc.string({ unit: anyCharacter })),
    fc.uint8Array(),
    fc.integer({ min: 0, max: 2 ** 43 }).map((ms) => new Date(ms)),
  );
  const { plain } = fc.letrec((tie) => ({
    plain: fc.oneof(
      { maxDepth: 2 },
      scalars,
      fc.array(tie('plain'), { maxLength: 20 }),
      fc.dictionary(fc.stringMatching(/^[a-zü]*$/), tie('plain'), { noNullPrototype: true }),
    ),
  }));
  const property = fc.property(plain, (value) => assert.deepEqual(read(encodeValue(value)), value));
  await t.resolves(fc.assert(property, { numRuns: 100 }));
});

t.test('the reader either declines a value or agrees with the library', async (t) => {
  const random = new Random(fc.readConfigureGlobal().seed!);
  const inputs = Array.from({ length: 3000 }, () => copyOf(oddMsgpack(random)));
  const accepted = inputs.filter((bytes) => read(bytes) !== undefined);
  for (const bytes of accepted) assert.deepEqual(read(bytes), decode(bytes));
  t.ok(accepted.length > 1000 && accepted.length < 2500, `${accepted.length} accepted`);
});

t.test('values and errors are those of version 0.8.0', async (t) => {
  const readOldInput: typeof readInput = (bytes, start, end) => readInput(bytes, start, end, false);
  // That version refused a response in which lists enclosed a value of the greatest depth. All other outcomes must be equal.
  const decodeOldAnswer: typeof decodeOrKeep = (bytes, start, end) => {
    const fits = (depth: number): boolean => msgpackEnd(bytes, start, end, depth) === end;
    const wasTooDeep = fits(MAX_RESPONSE_DEPTH) && !fits(MAX_ANSWER_DEPTH);
    return wasTooDeep ? decodeOrKeep(Uint8Array.of(0xc1), 0, 1) : decodeOrKeep(bytes, start, end);
  };
  const random = new Random(1);
  const inputs = Array.from({ length: 3000 }, () => oddMsgpack(random));
  const digests = [decodeValue, decodeOldAnswer, readInput, readOldInput].map((decoder) => {
    const outcomes = inputs.map((bytes, i) =>
      outcomeOf(() => decoder(i % 2 === 0 ? padded(bytes) : copyOf(padded(bytes)), 1, 1 + bytes.length)),
    );
    return createHash('sha256').update(outcomes.join('\n')).digest('hex').slice(0, 12);
  });
  // If `oddMsgpack` changes, compute these with that release, never with the current decoders.
  t.strictSame(digests, ['97ed00cc5b64', 'f72550928355', '2de191bc40a8', 'a593fd74f068']);
});

t.test('a key with truncated UTF-8 does not depend on the values that were decoded before', async (t) => {
  // The second pair selects the decoder for wide integers.
  for (const rest of ['a16e00', 'a16ecf1000000000000000'])
    for (const decoder of [decodeValue, decodeOrKeep, readInput]) {
      const keys = ['01', '02'].map((value) => {
        const bytes = Buffer.from(`82a26bc3${value}${rest}`, 'hex');
        return Object.keys(decoder(bytes, 0, bytes.length) as object)[0];
      });
      t.strictSame(keys, ['kÁ', 'kÂ'], 'each is what version 0.8.0 decodes in a new process');
    }
});

t.test('special cases are left to the general decoders', async (t) => {
  const nested = (depth: number): Uint8Array => Buffer.concat([Buffer.alloc(depth, 0x91), Buffer.of(1)]);
  t.not(read(nested(64)), undefined);
  t.equal(read(nested(65)), undefined);
  for (const value of [2n ** 53n, -(2n ** 53n), JSON.parse('{"__proto__":1}'), '\ufeff', new Date(-1)])
    t.equal(read(encodeValue(value)), undefined);
});

t.test('strings that share a slot of the cache are told apart', async (t) => {
  const alike = ['a1-m-zz', 'a2-m-zz', 'a1-m+zz', 'a1-m-zz', 'aém-zz', 'aèm-zz', 'a2-m+zz', 'a2-m+zz'];
  t.strictSame(read(encodeValue(alike)), alike);
  t.equal(read(Buffer.from('\xa7a\xff-m+zz', 'latin1')), undefined);
  t.strictSame(read(encodeValue(alike.reverse())), alike);
});

t.test('a key is decoded even if the prototype of objects makes it read-only', async (t) => {
  Reflect.defineProperty(Object.prototype, 'frozen', { value: 0, configurable: true });
  t.teardown(() => Reflect.deleteProperty(Object.prototype, 'frozen'));
  t.equal(JSON.stringify(decodeValue(encodeValue({ frozen: 1 }))), '{"frozen":1}');
});

t.test('nested arrays cannot each claim all remaining bytes', async (t) => {
  const bytes = Buffer.concat([Buffer.from(`${'dc0100'.repeat(60)}c400`, 'hex')], 500);
  let reachesInnermost = false;
  readPlain(bytes, 0, bytes.length, 64, (source) => ((reachesInnermost = true), source));
  t.equal(reachesInnermost, false);
});

t.test('small parts of a value do not retain the response', async (t) => {
  const responses: WeakRef<object>[] = [];
  const usedBytes = (): number => (collectGarbage(), process.memoryUsage().heapUsed);
  const before = usedBytes();
  const kept = Array.from({ length: 40 }, (_, i) => {
    const bytes = encodeValue([['y'.repeat(13 + 2 * i), Uint8Array.of(i)], 'x'.repeat(500_000)]);
    responses.push(new WeakRef(bytes.buffer));
    return (decodeValue(bytes) as unknown[])[0];
  });
  await nextTurn();
  t.ok(usedBytes() - before < 5_000_000);
  t.equal(responses.filter((response) => response.deref() !== undefined).length, 0);
  t.strictSame(kept[0], ['y'.repeat(13), Uint8Array.of(0)]);
});
