import type { Test } from 'tap';
import type { Scope } from './scope.ts';
import { SCOPES } from './scopes.ts';
import { search } from './search.ts';

/** Adds a test for each selected scope. */
export function exhaustScopes(t: Test, isSelected: (scope: Scope) => boolean): void {
  for (const [name, scope] of Object.entries(SCOPES))
    if (isSelected(scope))
      t.test(name, async (t) => {
        const { states, depth, failure } = search(scope);
        t.equal(failure, null, `${states} states up to depth ${depth} break no invariant`);
      });
}
