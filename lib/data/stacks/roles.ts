import type { Role } from '../../operations/roles.ts';

/** The operations of a worker, by the names in worker-names.ts. */
const OF_WORKER: Readonly<Record<string, readonly string[]>> = {
  '{}': ['move', 'top'],
  '{}/failed': ['move'],
  '{}/taken/*': ['move', 'top', 'trim', 'list'],
};

/**
 * The roles of `only` in the `--auth` file (docs/namespaces.md). They are not part of `producer` and `worker`, so that a
 * token for a queue does not reach the stack of the same name.
 */
export const STACK_ROLES: Readonly<Record<string, Role>> = {
  'stack-producer': { needs: ({ name }) => /^(push|size$)/.test(name) },
  'stack-worker': {
    needs: ({ name }, pattern) => OF_WORKER[pattern]!.includes(name),
    names: Object.keys(OF_WORKER),
  },
};
