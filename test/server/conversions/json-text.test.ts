// @shares-process
import assert from 'node:assert/strict';
import t from '../../support/tap.ts';
import { encodeJsonText } from '../../../protocol/msgpack/json-reader.ts';
import { jsonOf } from '../../../lib/operations/encoded-value.ts';
import { decodeValue, encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import fc, { anyCharacter } from '../../support/fast-check.ts';

const encode = (text: string): Uint8Array => encodeJsonText(Buffer.from(text));

/** Keys that meet each other, and those that are numbers of array elements, which come first. */
const key = fc.oneof(
  fc.string({ unit: anyCharacter, maxLength: 40 }),
  fc.constantFrom('', 'a', 'b', '__proto__', '0', '1', '7', '10', '01', '-1', '4294967294', '4294967295'),
);
const number = fc.oneof(
  fc.double({ noNaN: true, noDefaultInfinity: true }).filter((value) => !isWide(value)),
  fc.maxSafeInteger(),
  fc.integer({ min: -70_000, max: 70_000 }),
  fc.integer().map((value) => value / 1_000),
);
const { value: anything } = fc.letrec<{ value: string }>((tie) => ({
  value: fc.oneof(
    { depthSize: 'small' },
    number.map((value) => (Object.is(value, -0) ? '-0' : JSON.stringify(value))),
    fc.string({ unit: anyCharacter, maxLength: 300 }).map((text) => JSON.stringify(text)),
    fc.constantFrom('null', 'true', 'false', '1.0', '1e3', '1.50E+2', '-0.0', '"\\u0041\\/\\ud83e\\udeb5"'),
    fc.array(tie('value'), { maxLength: 40 }).map((items) => `[ ${items.join(' ,\n')}\t]`),
    fc
      .array(fc.tuple(key, tie('value')), { maxLength: 40 })
      .map(
        (members) => `{${members.map(([name, value]) => `${JSON.stringify(name)} : ${value}`).join(',')}}`,
      ),
  ),
}));

function isWide(value: number): boolean {
  return Number.isInteger(value) && !Number.isSafeInteger(value) && Math.abs(value) < 1e21;
}

t.test('JSON text is stored as the same bytes as the result of JSON.parse', async () => {
  await fc.assert(
    fc.property(anything, (text) => Buffer.from(encodeValue(JSON.parse(text))).equals(encode(text))),
    { numRuns: 500 },
  );
});

t.test('exactly the texts that JSON.parse accepts are accepted', async (t) => {
  const pieces = [
    '{',
    '}',
    '[',
    ']',
    ',',
    ':',
    '"a"',
    '"',
    '\\',
    '\\u00',
    '1',
    '-',
    '.',
    'e',
    '0',
    'true',
    'nul',
  ];
  const odd = fc.array(fc.constantFrom(...pieces, ' ', '\f', '\u0001', '\ufeff', 'ü'), { maxLength: 8 });
  await fc.assert(
    fc.property(odd, (parts) => {
      const text = parts.join('');
      let parsed: unknown = SyntaxError;
      try {
        parsed = JSON.parse(text.replace(/^\ufeff/, ''));
      } catch {
        assert.throws(() => encode(text), SyntaxError, JSON.stringify(text));
        return;
      }
      assert.deepEqual(decodeValue(encode(text)), decodeValue(encodeValue(parsed)));
    }),
    { numRuns: 3_000 },
  );
  for (const bytes of [[], [0x22, 0xff, 0x22], [0x22, 0xed, 0xa0, 0x80, 0x22]])
    t.throws(() => encodeJsonText(Uint8Array.from(bytes)), SyntaxError);
});

t.test('whole numbers keep all their digits up to 64 bits', async (t) => {
  const kept = [
    '9007199254740991',
    '9007199254740992',
    '9007199254740993',
    '1234567890123456789',
    '9223372036854775807',
    '9223372036854775808',
    '18446744073709551615',
    '-9007199254740993',
    '-9223372036854775808',
    '[{"id":1234567890123456789}]',
    // What JavaScript makes of 1e20: as exact as it was.
    '100000000000000000000',
    '-123456789012345680000',
  ];
  for (const text of kept) t.equal(jsonOf(encode(text)), text);
  t.equal(decodeValue(encode('9007199254740993')), 9007199254740993n);
  t.ok(Buffer.from(encodeValue(2n ** 63n)).equals(encode('9223372036854775808')), 'as a client writes it');
  for (const text of [
    '18446744073709551616',
    '-9223372036854775809',
    '123456789012345678901',
    '9'.repeat(1_000_000),
  ])
    t.throws(() => encode(`[${text}]`), /^the whole number -?\d+… does not|^the whole number -?\d+ does not/);
  t.equal(
    jsonOf(encode('12345678901234567890.5')),
    '12345678901234567000',
    'others are floating-point numbers',
  );
});

t.test('values that cannot be stored are refused', async (t) => {
  for (const text of ['1e999', '-1e999', '[1,[-1e999]]', '{"a":{"b":1e999}}', '{"__proto__":[1e999]}'])
    t.throws(() => encode(text), { name: 'RangeError', message: /too large/ }, text);
  for (const text of ['"\\ud800"', '"\\udc00"', '"\\ud800\\u0041"', '"\\ud800x"', '{"\\ud800":1}'])
    t.throws(() => encode(text), { name: 'RangeError', message: /surrogate/ }, text);
  const nested = (depth: number): string => '['.repeat(depth) + ']'.repeat(depth);
  t.equal(jsonOf(encode(nested(64))), nested(64));
  for (const depth of [65, 2_000_000]) t.throws(() => encode(nested(depth)), RangeError);
  t.equal(decodeValue(encode(String(Number.MAX_VALUE))), Number.MAX_VALUE);
});

t.test('if a key occurs several times, the last value is used, however many keys there are', async (t) => {
  const members = Array.from({ length: 1_000 }, (_, i) => `"k${i % 700}":${i},"${i % 300}":[${i}]`);
  const text = `{${members.join(',')}}`;
  t.ok(Buffer.from(encodeValue(JSON.parse(text))).equals(encode(text)));
  t.equal(jsonOf(encode(text)), JSON.stringify(JSON.parse(text)));
});
