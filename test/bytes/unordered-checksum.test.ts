// @shares-process
import t from '../support/tap.ts';
import { unorderedChecksum } from '../../lib/bytes/unordered-checksum.ts';
import { crc32 } from '../../protocol/crc.ts';
import { encodeValue } from '../../protocol/msgpack/msgpack.ts';

const sumOf = (bytes: Uint8Array): number => unorderedChecksum(bytes, 0, bytes.length);
const of = (value: unknown): number => sumOf(encodeValue(value));
const ORDER = { id: 'a', note: 'x'.repeat(40), items: [{ cents: 500, count: 1 }, null] };

t.test('only the order of properties does not count', async (t) => {
  t.equal(of({ items: [{ count: 1, cents: 500 }, null], note: ORDER.note, id: 'a' }), of(ORDER));
  const values = [
    {},
    [],
    null,
    0,
    '',
    [1, 2],
    [2, 1],
    [[1], 2],
    [[1, 2]],
    { a: 1, b: 2 },
    { a: 2, b: 1 },
    { a: 'b' },
    { b: 'a' },
  ];
  t.equal(new Set(values.map(of)).size, values.length);
});

t.test('checksums are stored, so they never change', async (t) => {
  t.strictSame([of(ORDER), of(7)], [134361560, 34363494]);
});

t.test('bytes that are not one value get a CRC', async (t) => {
  const whole = encodeValue(ORDER);
  const odd = [
    whole.subarray(0, 20),
    Uint8Array.of(1, 2),
    Uint8Array.of(0xdd, 255, 255, 255, 255),
    new Uint8Array(1e5).fill(0x91),
    new Uint8Array(0),
  ];
  for (const bytes of odd) t.equal(sumOf(bytes), crc32(bytes));
});
