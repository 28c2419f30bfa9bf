// The floor's figures count only if it checks and keeps what it replicates.
import t from '../support/tap.ts';
import { batchOf, checkBatches, endOf, POP, PUSH, writeHeader } from '../../bench/floor/frames.ts';
import { ValueStack } from '../../bench/floor/value-stack.ts';
import { ByteWriter } from '../../protocol/byte-writer.ts';
import { FRAME_HEADER_BYTES } from '../../protocol/constants.ts';

/** Encodes a push for each string, and a pop for each null. */
function requestsOf(...values: readonly (string | null)[]): ByteWriter {
  const out = new ByteWriter();
  for (const value of values)
    writeHeader(out, value === null ? POP : PUSH, value?.length ?? 0).bytes(Buffer.from(value ?? ''));
  return out;
}

function answersTo(stack: ValueStack, ...values: readonly (string | null)[]): string[] {
  const [requests, out] = [requestsOf(...values), new ByteWriter()];
  stack.apply(requests.buffer, 0, requests.position, out);
  const answers: string[] = [];
  for (let at = 0; at < out.position; at = endOf(out.buffer, at))
    answers.push(out.buffer.toString('latin1', at + FRAME_HEADER_BYTES, endOf(out.buffer, at)));
  return answers;
}

t.test('a follower refuses a batch that is damaged or out of order', async (t) => {
  const bytes = Buffer.concat([batchOf(7, requestsOf('a', null)), batchOf(8, requestsOf('bc'))]);
  t.equal(checkBatches(bytes, 0, bytes.length, 6), 8);
  t.throws(() => checkBatches(bytes, 0, bytes.length, 5), /batch 6 is missing/);
  bytes.write('x', bytes.length - 1);
  t.throws(() => checkBatches(bytes, 0, bytes.length, 6), /batch 8 is damaged/);
});

t.test('pops return the newest value, and nothing from an empty stack', async (t) => {
  const answers = answersTo(new ValueStack(), null, 'a', 'bc', null, 'def', null, null, null);
  t.strictSame(answers, ['', '', '', 'bc', '', 'def', 'a', '']);
});

t.test('a full stack counts the values that it discards', async (t) => {
  const stack = new ValueStack();
  const large = 'x'.repeat(16 << 20);
  answersTo(stack, large, large, large, large);
  t.equal(stack.discarded, 0);
  t.strictSame(answersTo(stack, 'a', null, null), ['', 'a', '']);
  t.equal(stack.discarded, 4);
});
