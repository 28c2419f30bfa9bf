// @shares-process
// Nodes decode stored commands again at every start, so a new version of the msgpack library must give the same results.
// The expected values are those of 0.13.0. Version 3.1.5 of the library fails both tests, which is why it is not used.
import t from '../../support/tap.ts';
import { readInput } from '../../../lib/machine/defined/read-input.ts';
import { decodeValue, encodeValue } from '../../../protocol/msgpack/msgpack.ts';

const inputOf = (bytes: Uint8Array): unknown => readInput(bytes, 0, bytes.length);

t.test('a machine accepts the keys constructor and prototype in a value that is not plain', async (t) => {
  for (const key of ['constructor', 'prototype']) {
    // A date before 1970 is left to the library.
    const value = { [key]: 'Lotus', born: new Date(-1) };
    t.strictSame(Object.entries(inputOf(encodeValue(value)) as object), Object.entries(value));
  }
});

t.test('short texts that are not UTF-8 keep their meaning', async (t) => {
  const texts = { a3eda080: '\ud800', a2c080: '\0', a2c328: 'è', a1ff: 'ÿ' };
  for (const [hex, text] of Object.entries(texts)) {
    t.equal(decodeValue(Buffer.from(hex, 'hex')), text, hex);
    t.equal(inputOf(Buffer.from(hex, 'hex')), text, hex);
  }
});
