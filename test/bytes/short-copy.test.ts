// @shares-process
import assert from 'node:assert/strict';
import t from '../support/tap.ts';
import { copyWords } from '../../lib/bytes/short-copy.ts';
import { viewOf } from '../../protocol/byte-writer.ts';

t.test('copyWords keeps the bits of words that are special as floats', async () => {
  const words = [
    '010000000000f07f', // a signalling NaN
    'fffff7fffffff7ff', // the NaN that V8 uses for holes in arrays
    'ffffffffffffffff',
    '0000000000000080', // −0
    '0100000000000000', // the smallest denormal number
    '000000000000f0ff', // −Infinity
  ];
  // Often enough for V8 to optimize the function.
  for (let round = 0; round < 20; round++)
    for (const word of words)
      for (let place = 0; place < 40; place++)
        for (const end of [7, 16, 35, 48, 400]) {
          const from = Buffer.alloc(400, 0x41);
          from.write(word, place, 'hex');
          const to = Buffer.alloc(410);
          copyWords(viewOf(from), 0, end, viewOf(to), 3);
          assert.ok(to.equals(Buffer.concat([Buffer.alloc(3), from.subarray(0, end)], 410)));
        }
});

t.test('copyWords copies any length, from shared memory and within one buffer', async (t) => {
  for (const length of [321, 600, 601, 9000]) {
    const shared = Buffer.from(new SharedArrayBuffer(length + 9));
    for (let i = 0; i < shared.length; i++) shared[i] = (i * 31) % 251;
    const wanted = Buffer.from(shared.subarray(5, 5 + length));
    const to = Buffer.alloc(length + 4);
    copyWords(viewOf(shared), 5, 5 + length, viewOf(to), 2);
    t.ok(to.equals(Buffer.concat([Buffer.alloc(2), wanted], length + 4)));
    copyWords(viewOf(shared), 5, 5 + length, viewOf(shared), 1);
    t.ok(shared.subarray(1, 1 + length).equals(wanted));
  }
});

t.test('copyWords stays within its views at any length', async (t) => {
  for (const length of [100, 1000]) {
    const [from, to] = [1, 2].map(() => new DataView(new ArrayBuffer(2000), 8, length)) as [
      DataView,
      DataView,
    ];
    t.throws(() => copyWords(from, 0, length, to, 1), RangeError);
    t.throws(() => copyWords(from, 1, length + 1, to, 0), RangeError);
  }
});
