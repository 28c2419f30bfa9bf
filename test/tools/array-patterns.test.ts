// @shares-process
// test/support/tap.ts depends on an implementation detail of tap. These tests fail if an upgrade changes that detail.
import t from '../support/tap.ts';

const CASES: [name: string, found: unknown, tooShort: object, complete: object][] = [
  ['an empty pattern', [1], [], [1]],
  ['a prefix', [1, 2], [1], [1, 2]],
  ['an array in an object', { a: [1], b: 2 }, { a: [] }, { a: [1] }],
  ['an array in an array', [[{ a: 1, b: 2 }, 3]], [[{ a: 1 }]], [[{ a: 1 }, 3]]],
  ['an array in an error', new AggregateError([1, 2]), { errors: [1] }, { errors: [1, 2] }],
];

for (const [name, found, tooShort, complete] of CASES)
  t.test(`the length counts for ${name}`, async (t) => {
    for (const method of ['notMatch', 'notHas', 'notHasStrict'] as const) t[method](found, tooShort, method);
    for (const method of ['match', 'has', 'hasStrict'] as const) t[method](found, complete, method);
  });

t.test('indexes as keys check only those elements', async (t) => {
  t.match(['a', 'b'], { 0: 'a' });
  t.notMatch(['a', 'b'], { 0: 'b' });
});
