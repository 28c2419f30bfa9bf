import t from '../support/tap.ts';
import { startTestNode } from '../../lib/testing/test-node.ts';

const { client } = await startTestNode({ after: (close) => t.teardown(close) });
const OF_CLIENT = ['stack', 'map', 'queue', 'lock', 'election', 'counter'];
const OF_MERGED = ['counter', 'set', 'map'];

/** Returns a method without its types, as JavaScript sees it. */
function untyped(owner: object, method: string): (...args: unknown[]) => unknown {
  return (Reflect.get(owner, method) as () => unknown).bind(owner);
}

t.test('an index, an undefined option and a supported option cause no warning', async (t) => {
  const warnings = t.capture(process, 'emitWarning');
  for (const method of [...OF_CLIENT, 'topic']) ['a', 'b'].map(untyped(client, method));
  for (const method of OF_MERGED) ['a', 'b'].map(untyped(client.merged, method));
  untyped(client, 'stack')('a', { maxSize: undefined });
  client.map('a', { grace: false });
  client.for(undefined, { op: 200 });
  t.strictSame(warnings.args(), []);
});

t.test('each function warns once of each option that it ignores', async (t) => {
  const warnings = t.capture(process, 'emitWarning');
  function check(label: string, owner: object, method: string, ...rest: unknown[]): void {
    for (const name of ['a', 'b']) untyped(owner, method)(name, ...rest, { ttlMs: 1, colour: 'red' });
    t.match(
      warnings.args(),
      ['ttlMs', 'colour'].map((name) => [
        `the option ${name} has no effect, because ${label}.${method}()`,
        { code: 'CORDWOOD_HANDLE_OPTION' },
      ]),
      `${label}.${method}`,
    );
  }
  for (const method of [...OF_CLIENT, 'for']) check('client', client, method);
  check('client', client, 'semaphore', 2);
  for (const method of OF_MERGED) check('merged', client.merged, method);
  await client.transaction((tx) => {
    for (const method of ['map', 'queue', 'workflow']) check('tx', tx, method);
    untyped(tx, 'stack')('a', { maxSize: 1 });
    untyped(tx, 'counter')('a', { ttlMs: 1 });
    t.match(warnings.args(), [{ 0: /ignores the option maxSize/ }, { 0: /ignores the option ttlMs/ }]);
  });
});

t.test('a bound that is given to a handle deletes nothing', async (t) => {
  const warnings = t.capture(process, 'emitWarning');
  const stack = untyped(client, 'stack')('history', { maxSize: 2, dropOldest: true });
  t.equal(await untyped(stack as object, 'pushMany')([1, 2, 3]), 3);
  t.match(warnings.args(), [{ 0: /maxSize .*each push\(\)/ }, { 0: /dropOldest .*each push\(\)/ }]);
});

t.test('popMany with waitMs names the call that can wait', async (t) => {
  await t.rejects(client.stack('history').popMany(5, { waitMs: 100 } as object), {
    code: 'UNSUPPORTED',
    outcome: 'not_applied',
    message: 'pop({ waitMs })',
  });
});
