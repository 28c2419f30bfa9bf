import { encode, ExtData } from '@msgpack/msgpack';
import t from '../../support/tap.ts';
import { decodedSize, MAX_DECODED_PER_BYTE } from '../../../lib/machine/defined/decoded-size.ts';
import { readInput } from '../../../lib/machine/defined/read-input.ts';
import fc from '../../support/fast-check.ts';
import { collectGarbage } from '../support/run-machine.ts';

/** The heap's size varies by about 200 kB between collections, so each sample is much larger than that. */
const SAMPLE_BYTES = 4_000_000;
const keys = (count: number, keyOf: (i: number) => string): object =>
  Object.fromEntries(Array.from({ length: count }, (_, i) => [keyOf(i), 1]));

const ITEMS: Record<string, (n: number) => unknown> = {
  'small numbers': () => 1,
  'floats and nulls': (n) => (n % 2 === 0 ? n + 0.5 : null),
  strings: (n) => `text ${n}`,
  'empty objects': () => ({}),
  'short arrays': () => [1],
  'binary values': () => Uint8Array.of(1),
  dates: () => new Date(1e12),
  extensions: () => new ExtData(1, Uint8Array.of(1)),
  records: (id) => ({ id, name: `item ${id}`, price: id / 7, tags: ['a'] }),
  'wide records': () => keys(24, (i) => `key${i}`),
  'objects with unique keys': (n) => keys(6, (i) => `k${i < 2 ? n : ''}-${i}`),
  'objects with index keys': () => ({ 0: 1 }),
};

/** The decoded value is garbage when this returns. */
function heapOf(bytes: Uint8Array): number {
  collectGarbage();
  const before = process.memoryUsage().heapUsed;
  const held = [readInput(bytes, 0, bytes.length)];
  collectGarbage();
  const used = process.memoryUsage().heapUsed - before;
  held.pop();
  return used;
}

for (const [name, itemOf] of Object.entries(ITEMS))
  t.test(`the estimate for ${name} is near their real size`, async (t) => {
    const listOf = (length: number): Uint8Array => encode(Array.from({ length }, (_, n) => itemOf(n)));
    const few = listOf(1000);
    const bytes = listOf(
      Math.max(20_000, Math.ceil((1000 * SAMPLE_BYTES) / decodedSize(few, 0, few.length))),
    );
    const estimate = decodedSize(bytes, 0, bytes.length);
    // The first run also compiles code, and the test's own garbage disturbs some runs.
    const measured = [heapOf(bytes), heapOf(bytes), heapOf(bytes)].sort((a, b) => a - b)[1]!;
    t.ok(measured < 1.5 * estimate && estimate < 5 * measured, `${estimate} estimated, ${measured} measured`);
  });

t.test('no bytes exceed the stated factor, or make the estimate throw', async (t) => {
  const costly = fc.constantFrom(0x80, 0x81, 0x91, 0x00, 0xc4, 0xd4, 0xdd, 0xdf, 0xa3, 0xef, 0xbb, 0xbf);
  await fc.assert(
    fc.property(fc.array(fc.oneof(costly, fc.nat(255)), { maxLength: 200, size: 'max' }), (list) => {
      return decodedSize(Uint8Array.from(list), 0, list.length) <= MAX_DECODED_PER_BYTE * list.length;
    }),
  );
  const nested = Buffer.alloc(100_000, 0x91);
  t.ok(decodedSize(nested, 0, nested.length) < 10_000, 'it stops where the decoders do');
});
