import { isDeepStrictEqual } from 'node:util';
import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { Decoder, ExtData } from '@msgpack/msgpack';
import t from '../../support/tap.ts';
import { readInput } from '../../../lib/machine/defined/read-input.ts';
import { decodeState, encodeState } from '../../../lib/machine/defined/saved-state.ts';
import { decodeOrKeep } from '../../../lib/machine/shared/answer-value.ts';
import { LibraryDecoder } from '../../../protocol/msgpack/index-keys.ts';
import { decodeValue, encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { Random } from '../../support/random.ts';

setFlagsFromString('--expose-gc');
const collect = runInNewContext('gc') as () => void;

const KEYS = [
  ...['0', '3', '9', '200', '404', '1023', '4294967294', '4294967295', '007', '1e3', '-5', ' 77', ''],
  ...['a', 'toString', '\0', '\u0000404'],
  ...[7, 404, 1.5, -9, 2 ** 40],
];

/** Encodes maps by hand, because an object can neither repeat keys nor have numbers as keys. */
function randomMap(random: Random, depth: number): Buffer {
  const size = random.below(7);
  const pairs = Array.from({ length: size }, (_, i) => [
    encodeValue(random.pick(KEYS)),
    depth > 0 && random.below(3) === 0
      ? Buffer.concat([Buffer.from(random.pick([[], [0x91]])), randomMap(random, depth - 1)])
      : encodeValue(i),
  ]);
  return Buffer.concat([Buffer.of(0x80 + size), ...pairs.flat()]);
}

t.test('values and key order are those of the library', async (t) => {
  const random = new Random(1);
  const library = new Decoder({ keyDecoder: null });
  const ours = new LibraryDecoder({});
  for (let i = 0; i < 3000; i++) {
    const bytes = randomMap(random, 2);
    const expected = library.decode(bytes);
    // The key `__proto__` leaves the whole value to the reader of last resort.
    const wrapped = Buffer.concat([
      Buffer.of(0x82),
      encodeValue('__proto__'),
      Buffer.of(0, 0xa1, 0x61),
      bytes,
    ]);
    const { a } = decodeValue(wrapped) as { a: unknown };
    for (const value of [ours.decode(bytes), decodeValue(bytes), readInput(bytes, 0, bytes.length), a])
      if (!isDeepStrictEqual(value, expected) || JSON.stringify(value) !== JSON.stringify(expected))
        return void t.fail(bytes.toString('hex'));
  }
  t.pass();
});

t.test('an object with numbers as keys takes no more memory than a few others', async (t) => {
  const list = Array.from({ length: 2000 }, (_, i) => (i % 2 === 0 ? { 200: 5, 404: 1 } : { 0: 1, 1000: 2 }));
  const decoders = {
    decodeValue: (bytes: Uint8Array) => decodeValue(bytes),
    decodeOrKeep: (bytes: Uint8Array) => decodeOrKeep(bytes, 0, bytes.length),
    readInput: (bytes: Uint8Array) => readInput(bytes, 0, bytes.length),
  };
  // Each of these sends the value down another path.
  const others = [0, Buffer.of(1), 2n ** 60n, new ExtData(1, Buffer.of(1)), `\ufeff${'x'.repeat(300)}`];
  const check = (name: string, decode: () => unknown): void => {
    collect();
    const before = getHeapStatistics().used_heap_size;
    const value = decode() as { list: unknown[] };
    collect();
    const bytes = Math.round((getHeapStatistics().used_heap_size - before) / value.list.length);
    t.ok(bytes < 800, `${name}: ${bytes} bytes each`);
  };
  for (const [name, decode] of Object.entries(decoders))
    for (const [i, other] of others.entries()) {
      const bytes = encodeValue({ list, other });
      check(`${name}, path ${i}`, () => decode(bytes));
    }
  const saved = encodeState({ list, other: -0 });
  check('an escaped state', () => decodeState(saved));
});
