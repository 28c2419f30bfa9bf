import assert from 'node:assert';
import { decode } from '@msgpack/msgpack';
import t from 'tap';
import { readPlain } from '../../../lib/machine/defined/read-input.ts';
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
