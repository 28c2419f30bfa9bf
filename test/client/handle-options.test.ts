import t from '../support/tap.ts';
import { startTestNode } from '../../lib/testing/test-node.ts';

const { client } = await startTestNode({ after: (close) => t.teardown(close) });
const OF_CLIENT = ['stack', 'map', 'queue', 'lock', 'election', 'counter'];
const OF_MERGED = ['counter', 'set', 'map'];

/** Returns a method without its types, as JavaScript sees it. */
function untyped(owner: object, method: string): (...args: unknown[]) => unknown {
  return (Reflect.get(owner, method) as () => unknown).bind(owner);
}

t.test('an undefined option and a supported option are accepted', async (t) => {
  t.ok(untyped(client, 'stack')('a', { maxSize: undefined }));
  t.ok(client.for(undefined, { op: 200 }));
});

t.test('a function that returns a handle refuses what it cannot obey', async (t) => {
  function check(label: string, owner: object, method: string, ...rest: unknown[]): void {
    for (const [options, problem] of [
      [{ ttlMs: 1 }, 'does not take the option ttlMs'],
      [5000, 'does not accept 5000'],
    ] as const)
      t.throws(() => untyped(owner, method)('a', ...rest, options), {
        code: 'BAD_OPTION',
        message: `${label}.${method}() ${problem}`,
      });
  }
  for (const method of [...OF_CLIENT, 'for']) check('client', client, method);
  check('client', client, 'semaphore', 2);
  for (const method of OF_MERGED) check('merged', client.merged, method);
  await client.transaction((tx) => {
    for (const method of ['map', 'queue', 'workflow', 'stack', 'counter']) check('tx', tx, method);
  });
  t.throws(() => untyped(client, 'topic')('a', 0), { code: 'BAD_OPTION' });
  t.throws(() => untyped(client, 'stack')('a', { maxSize: 2 }), { message: /each push\(\)/ });
});

t.test('popMany with waitMs names the call that can wait', async (t) => {
  await t.rejects(client.stack('history').popMany(5, { waitMs: 100 } as object), {
    code: 'UNSUPPORTED',
    outcome: 'not_applied',
    message: 'pop({ waitMs })',
  });
});
