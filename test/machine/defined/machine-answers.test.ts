// @shares-process
import { runInNewContext } from 'node:vm';
import t from '../../support/tap.ts';
import { decodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { encodeAnswer, encodeResult } from '../../../lib/machine/defined/machine-answers.ts';

t.test('the buffer for a large answer is not kept for small ones', async (t) => {
  const large = 'x'.repeat(4 << 20);
  t.equal(encodeResult(large).length, large.length + 5);
  const small = encodeResult(1);
  t.strictSame([...small], [1]);
  t.ok(small.buffer.byteLength < large.length);
});

t.test('answers to commands have the same bytes as in version 0.1.0', async (t) => {
  const hex = (value: unknown): string => Buffer.from(encodeResult(value)).toString('hex');
  // A node that refused these, or kept more of them, would differ from the nodes that are not upgraded yet, and stop.
  class Money {
    #cents = 250;
    toJSON(): number {
      return this.#cents;
    }
  }
  t.equal(hex(new Error('lost')), '80');
  t.equal(hex(Object.assign(new Error('lost'), { code: 'E' })), '81a4636f6465a145');
  t.equal(hex([new Money(), new String('a'), -0]), '938081a130a16100');
  t.equal(hex(runInNewContext('[new Date(5), new Map([[1, 2]]), Promise.resolve(1)]')), '93808080');
  t.throws(() => encodeResult(new Map()), /a Map is not a msgpack value/);
});

t.test('answers to queries follow the rules for all values', async (t) => {
  const back = (value: unknown): unknown => decodeValue(encodeAnswer(value));
  t.throws(() => encodeAnswer({ last: new Error('lost') }), { message: /^at last: an Error/ });
  t.throws(() => encodeAnswer([5n]), /BigInt/);
  t.strictSame(back(runInNewContext('({ at: new Date(5) })')), { at: new Date(5) });
  t.equal(back('cut \ud83d'), 'cut \ufffd');
});
