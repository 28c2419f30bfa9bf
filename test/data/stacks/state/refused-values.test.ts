// @shares-process
import assert from 'node:assert/strict';
import t from '../../../support/tap.ts';
import { INVALID, msgpackEnd } from '../../../../lib/bytes/msgpack-in-place.ts';
import { StackMachine } from '../../../../lib/data/stacks/state/stack-machine.ts';
import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { Limits, Status } from '../../../../protocol/constants.ts';
import { StackOp } from '../../../../lib/data/stacks/operations.ts';
import { skipValue } from '../../../../protocol/msgpack/msgpack-scan.ts';
import fc from '../../../support/fast-check.ts';

t.test('a stack accepts exactly the values that can be decoded when they are popped', async () => {
  const types = fc.constantFrom(
    0x81,
    0x91,
    0x92,
    0xa1,
    0xc1,
    0xc4,
    0xc7,
    0xcb,
    0xcf,
    0xd4,
    0xd9,
    0xdc,
    0xdd,
    0,
  );
  const any = fc.oneof(types, fc.integer({ min: 0, max: 255 }));
  // Around the depth from which on values are refused.
  const deep = fc
    .tuple(fc.integer({ min: 62, max: 67 }), fc.constantFrom([0], [0x90], [0x80], [0xa1, 0x61], [0xc1]))
    .map(([depth, innermost]) => [...new Array<number>(depth).fill(0x91), ...innermost]);
  const bytesOfValue = fc.oneof(fc.array(any, { minLength: 1, maxLength: 20 }), deep);
  const machine = new StackMachine();
  await fc.assert(
    fc.property(bytesOfValue, (raw) => {
      const bytes = Uint8Array.from(raw);
      const push = Uint8Array.of(0x93, StackOp.push, 0xa1, 0x73, ...bytes);
      if (machine.apply(push, 0, push.length, new ByteWriter(64)) === Status.ok) {
        const answer = Uint8Array.of(0x91, ...bytes);
        assert.equal(skipValue(answer, 0, answer.length), answer.length);
      } else if (skipValue(bytes, 0, bytes.length) === bytes.length) {
        // An answer may be deeper by one than a value.
        assert.equal(msgpackEnd(bytes, 0, bytes.length, Limits.maxValueDepth), INVALID);
        const answer = Uint8Array.of(0x91, ...bytes);
        assert.equal(skipValue(answer, 0, answer.length), -1);
      }
    }),
    { numRuns: 5000 },
  );
});
