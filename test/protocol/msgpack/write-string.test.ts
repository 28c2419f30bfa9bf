// @shares-process
import assert from 'node:assert/strict';
import { encode } from '@msgpack/msgpack';
import t from '../../support/tap.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { writeString } from '../../../protocol/msgpack/msgpack-write.ts';
import { Random } from '../../support/random.ts';

t.test('a string has the same bytes as in the library, wherever the buffer ends', async () => {
  const random = new Random(1);
  const characters = ['x', 'ü', '€', '😀', '\ufffd', '\ufeff'];
  for (let run = 0; run < 4000; run++) {
    const filler = random.pick(characters);
    const bytes = (run % 40 === 0 ? 65_528 : random.pick([0, 24, 80, 248, 700])) + random.below(10);
    const edge = (): string => random.pick([...characters, '', '\ud83d', '\ude00']);
    const text = edge() + filler.repeat(bytes / Buffer.byteLength(filler)) + edge();
    const out = new ByteWriter(random.pick([1, bytes, bytes, 4 * bytes]) + random.below(16)).u8(7);
    const isValid = !/\p{Surrogate}/u.test(text);
    assert.equal(writeString(out, text), isValid, `run ${run}`);
    assert.ok(
      out.take().equals(Buffer.concat([Buffer.of(7), ...(isValid ? [encode(text)] : [])])),
      `run ${run}`,
    );
  }
});

t.test('a long string does not enlarge a buffer into which it fits', async (t) => {
  const out = new ByteWriter(1024);
  writeString(out, '€'.padEnd(1000));
  t.equal(out.buffer.length, 1024);
});
