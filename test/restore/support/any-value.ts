import { encodeTimeSpecToTimestamp } from '@msgpack/msgpack';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { writeExtension } from '../../../protocol/msgpack/msgpack-write.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import fc, { anyCharacter } from '../../support/fast-check.ts';

function extension(type: number, data: Uint8Array): Uint8Array {
  const out = new ByteWriter(32);
  writeExtension(out, type, data);
  return out.take();
}

function float(value: number, bytes: 4 | 8): Uint8Array {
  const out = Buffer.alloc(1 + bytes, bytes === 4 ? 0xca : 0xcb);
  out[bytes === 4 ? 'writeFloatBE' : 'writeDoubleBE'](value, 1);
  return out;
}

const key = fc
  .constantFrom(
    ...'$bin $date $int $float $float32 $ext $map $msgpack $ref __proto__ a 0 7 10 4294967294 4294967295'.split(
      ' ',
    ),
  )
  .map(encodeValue);
const scalar = fc.oneof(
  fc
    .oneof(
      fc.constantFrom(null, true, false, '\ufeff\ufffd\n'),
      fc.integer(),
      fc.maxSafeInteger(),
      fc.bigInt(-(2n ** 63n), 2n ** 64n - 1n),
    )
    .map(encodeValue),
  fc
    .oneof(fc.string({ unit: anyCharacter }), fc.uint8Array(), fc.date({ noInvalidDate: true }))
    .map(encodeValue),
  fc
    .oneof(
      fc.double(),
      fc.integer().map((n) => n / 100),
      fc.constantFrom(-0, 1, 1e19, 1e21, NaN, -Infinity),
    )
    .map((n) => float(n, 8)),
  fc.float().map((n) => float(n, 4)),
  fc
    .tuple(
      fc.integer({ min: -128, max: 127 }).filter((type) => type !== -1),
      fc.uint8Array(),
    )
    .map(([type, data]) => extension(type, data)),
  fc
    .record({ sec: fc.oneof(fc.integer(), fc.maxSafeInteger()), nsec: fc.nat(999_999_999) })
    .map((time) => extension(-1, encodeTimeSpecToTimestamp(time))),
  // Most of these strings are not UTF-8.
  fc.uint8Array({ maxLength: 5 }).map((bytes) => Uint8Array.of(0xa0 + bytes.length, ...bytes)),
);

function nested(depth: number): fc.Arbitrary<Uint8Array> {
  if (depth === 0) return scalar;
  const inner = nested(depth - 1);
  return fc.oneof(
    scalar,
    fc
      .array(inner, { maxLength: 3 })
      .map((items) => Buffer.concat([Buffer.of(0x90 + items.length), ...items])),
    fc
      .array(fc.tuple(fc.oneof(key, key, key, inner), inner), { maxLength: 3 })
      .map((pairs) => Buffer.concat([Buffer.of(0x80 + pairs.length), ...pairs.flat()])),
  );
}

/** The bytes of any msgpack value, including those that JavaScript cannot represent. */
export const anyValue: fc.Arbitrary<Uint8Array> = nested(3);
