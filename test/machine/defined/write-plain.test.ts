// @shares-process
import assert from 'node:assert';
import t from '../../support/tap.ts';
import { encodeAnswer, encodeResult } from '../../../lib/machine/defined/machine-answers.ts';
import { writePlain } from '../../../lib/machine/defined/write-plain.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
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
  await t.resolves(fc.assert(property, { numRuns: 400 }));
  t.ok(written > 200);
  const nested = (depth: number): unknown => (depth === 0 ? 1 : [nested(depth - 1)]);
  const sixteen = Object.fromEntries(Array.from({ length: 16 }, (_, n) => [`k${n}`, n || undefined]));
  t.ok(writePlain(new ByteWriter(), nested(64)));
  for (const value of [nested(65), -0, '\ud800', sixteen, new Date(NaN), new Error('lost')])
    t.notOk(writePlain(new ByteWriter(), value));
});
