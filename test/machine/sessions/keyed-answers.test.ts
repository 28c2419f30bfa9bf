// @shares-process
import t from '../../support/tap.ts';
import { NameHash } from '../../../lib/machine/shared/name-hash.ts';
import { KeyedAnswers } from '../../../lib/machine/sessions/keyed-answers.ts';

t.test('keys with one hash keep their own answers, and are dropped in the order of their ids', async (t) => {
  t.capture(NameHash.prototype, 'of', () => 7);
  const keyed = new KeyedAnswers();
  const keyOf = (id: number): Buffer => Buffer.from(`key ${id}`);
  // Snapshots of earlier releases have the answers that were dropped meanwhile at their end.
  for (const id of [3, 4, 1, 2])
    keyed.insert({
      id,
      key: keyOf(id),
      digest: new Uint8Array(32),
      status: 0,
      body: Uint8Array.of(id),
      timeMs: id,
    });
  const answers = (): unknown[] => [1, 2, 3, 4].map((id) => keyed.get(keyOf(id))?.body[0]);
  t.strictSame(answers(), [1, 2, 3, 4]);
  keyed.makeRoom(1, 4, Infinity);
  t.strictSame(answers(), [undefined, 2, 3, 4]);
  keyed.expire(13, 10);
  t.strictSame(answers(), [undefined, undefined, undefined, 4]);
  keyed.expire(14, 10);
  t.strictSame([keyed.count, keyed.bytes, keyed.get(keyOf(4))], [0, 0, undefined]);
});
