// @shares-process
import t from '../../support/tap.ts';
import { ownerOf, withOwner } from '../../../lib/machine/sessions/key-owners.ts';
import { KeyedAnswers } from '../../../lib/machine/sessions/keyed-answers.ts';

const MAX_KEYS = 100;

function add(answers: KeyedAnswers, namespace: string, key: number, timeMs = 0): void {
  answers.makeRoom(0, MAX_KEYS, Infinity);
  const digest = withOwner(Buffer.alloc(32, key), ownerOf(namespace));
  answers.add(Buffer.from(`${namespace} ${key}`), digest, 0, Buffer.of(0xc0), timeMs);
}

function keysOf(answers: KeyedAnswers, namespace: string): number[] {
  const all = Array.from({ length: 1000 }, (_, key) => key);
  return all.filter((key) => answers.get(Buffer.from(`${namespace} ${key}`)) !== undefined);
}

t.test("a busy namespace loses its own keys, and not another's", async (t) => {
  const answers = new KeyedAnswers();
  for (let key = 0; key < 5; key++) for (const namespace of ['blog', 'default']) add(answers, namespace, key);
  for (let key = 0; key < 1000; key++) add(answers, 'shop', key, 10);
  for (const namespace of ['blog', 'default']) t.strictSame(keysOf(answers, namespace), [0, 1, 2, 3, 4]);
  t.equal(keysOf(answers, 'shop')[0], 910);
  answers.dropAllOf(ownerOf('blog'));
  t.strictSame([keysOf(answers, 'blog'), answers.count], [[], 95]);
  answers.expire(100, 95);
  t.strictSame([keysOf(answers, 'default'), answers.count], [[], 90]);
  answers.dropAllOf(ownerOf('shop'));
  t.strictSame([answers.count, answers.bytes], [0, 0]);
});

t.test('a replica that has read a snapshot drops the same keys', async (t) => {
  const [original, restored] = [new KeyedAnswers(), new KeyedAnswers()];
  const namespaces = ['shop', 'blog', 'default', 'chat'];
  for (let key = 0; key < 300; key++) add(original, namespaces[key % 4]!, key);
  for (const namespace of namespaces.toReversed())
    for (const key of keysOf(original, namespace).reverse())
      restored.insert(original.get(Buffer.from(`${namespace} ${key}`))!);
  restored.nextId = original.nextId;
  for (const answers of [original, restored]) for (let key = 300; key < 331; key++) add(answers, 'new', key);
  for (const namespace of namespaces) t.strictSame(keysOf(restored, namespace), keysOf(original, namespace));
});
