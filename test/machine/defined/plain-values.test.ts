// @shares-process
import assert from 'node:assert';
import { decode } from '@msgpack/msgpack';
import t from '../../support/tap.ts';
import { encodeAnswer, encodeResult } from '../../../lib/machine/defined/machine-answers.ts';
import { readPlain, writePlain } from '../../../lib/machine/defined/plain-values.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { decodeValue, encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import fc, { anyCharacter } from '../../support/fast-check.ts';

const texts = fc.string({ maxLength: 300, size: 'max' });
const numbers = fc.oneof(fc.maxSafeNat(), fc.nat(70_000), fc.integer({ min: -32, max: 0 }), fc.constant(0.5));
const { plain } = fc.letrec((tie) => ({
  plain: fc.oneof(
    { maxDepth: 2 },
    fc.oneof(fc.constantFrom(null, true, false), numbers, fc.string(), texts),
    fc.array(tie('plain'), { maxLength: 20 }),
    fc.dictionary(fc.stringMatching(/^[a-z]*$/), tie('plain'), { noNullPrototype: true }),
  ),
}));

/** Reads bytes that have others on both sides. */
function read(bytes: Uint8Array): unknown {
  return readPlain(Buffer.concat([Buffer.of(1), bytes, Buffer.alloc(9, 1)]), 1, 1 + bytes.length);
}

t.test('plain values come back as they were', async (t) => {
  const property = fc.property(plain, (value) => assert.deepStrictEqual(read(encodeValue(value)), value));
  t.doesNotThrow(() => fc.assert(property, { numRuns: 100 }));
});

t.test('whatever else is decoded is what the general decoders give', async (t) => {
  const others = fc.jsonValue({ stringUnit: anyCharacter, maxDepth: 2 });
  const bytes = fc
    .tuple(fc.oneof(others, texts), fc.nat(), fc.nat(255), fc.nat(3))
    .map(([value, at, byte, how]) => {
      const encoded = encodeValue(value);
      if (how === 0) encoded[at % encoded.length] = byte;
      return how === 1 ? encoded.subarray(0, at % encoded.length) : encoded;
    });
  const property = fc.property(bytes, (given) => {
    const value = read(given);
    if (value !== undefined) assert.deepStrictEqual([value, value], [decodeValue(given), decode(given)]);
  });
  t.doesNotThrow(() => fc.assert(property, { numRuns: 1000 }));
});

t.test('what needs care is left to them', async (t) => {
  const nested = (depth: number): Uint8Array => Buffer.concat([Buffer.alloc(depth, 0x91), Buffer.of(1)]);
  t.not(read(nested(64)), undefined);
  t.equal(read(nested(65)), undefined);
  for (const value of [
    2n ** 53n,
    JSON.parse('{"__proto__":1}'),
    '\ufeff'.padEnd(300),
    new Uint8Array(1),
    new Date(0),
  ])
    t.equal(read(encodeValue(value)), undefined);
});

t.test('strings that share a slot of the cache are told apart', async (t) => {
  const alike = ['a1-m-zz', 'a2-m-zz', 'a1-m+zz', 'a1-m-zz', 'a2-m+zz', 'a2-m+zz'];
  t.strictSame(read(encodeValue(alike)), alike);
  t.equal(read(encodeValue('aé-m-zz'.replace('-', ''))), undefined);
  t.strictSame(read(encodeValue(alike)), alike);
});

t.test('whatever is written is what the general encoders write', async (t) => {
  const kinds = {
    withDate: true,
    withTypedArray: true,
    withMap: true,
    withBigInt: true,
    withSparseArray: true,
  };
  const values = fc.anything({ ...kinds, stringUnit: anyCharacter, maxDepth: 2, maxKeys: 18 });
  let written = 0;
  const property = fc.property(fc.oneof(values, plain), (value) => {
    const out = new ByteWriter(1).u8(7);
    const isPlain = writePlain(out, value);
    written += Number(isPlain);
    for (const encode of [encodeValue, encodeResult, encodeAnswer])
      assert.deepStrictEqual([...out.buffer.subarray(1, out.position)], isPlain ? [...encode(value)] : []);
  });
  t.doesNotThrow(() => fc.assert(property, { numRuns: 400 }));
  t.ok(written > 200);
  const nested = (depth: number): unknown => (depth === 0 ? 1 : [nested(depth - 1)]);
  const sixteen = Object.fromEntries(Array.from({ length: 16 }, (_, n) => [`k${n}`, n || undefined]));
  t.ok(writePlain(new ByteWriter(), nested(64)));
  for (const value of [nested(65), -0, '\ud800', sixteen, new Date(NaN), new Error('lost')])
    t.notOk(writePlain(new ByteWriter(), value));
});
