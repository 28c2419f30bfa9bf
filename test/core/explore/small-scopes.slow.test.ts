import t from '../../support/tap.ts';
import { exhaustScopes } from './exhaust-scopes.ts';
import { SCOPES } from './scopes.ts';
import { search } from './search.ts';

exhaustScopes(t, (scope) => scope.isLarge !== true);

t.test('a scope that is too large is not reported as exhausted', async (t) => {
  t.throws(() => search(SCOPES['a write and a read']!, 100), /more than 100 states/);
});

t.test('the search visits each state once', async (t) => {
  // Before the write; then the append is on its way, or the ack, or neither.
  const events = [{ times: 1, nodes: [1], inputs: [{ kind: 'write' }] }] as const;
  t.strictSame(search({ voters: [1, 2], events }), { states: 4, depth: 3, failure: null });
  // Each follower is at one of those three points.
  t.strictSame(search({ events }), { states: 1 + 3 * 3, depth: 5, failure: null });
});
