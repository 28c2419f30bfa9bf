import t from '../support/tap.ts';
import type * as Library from '../../lib/index.ts';
import type * as TestNodes from '../../lib/testing/test-node.ts';
import { moduleUrl } from '../support/module-path.ts';

// The client recognizes its own frames by their files, so it must not come from the bundle of the tests.
const { Client, RaftNode } = (await import(moduleUrl('lib/index.ts'))) as typeof Library;
const { startTestNode } = (await import(moduleUrl('lib/testing/test-node.ts'))) as typeof TestNodes;

const { client, node, close } = await startTestNode();
t.teardown(close);

const failureOf = (call: () => Promise<unknown>): Promise<Error> =>
  call().then(
    () => new Error('it succeeded'),
    (error: unknown) => error as Error,
  );
const firstFrame = ({ stack }: Error): string | undefined => /^\s+at .*/m.exec(stack!)?.[0];

t.test("the trace of a call that the client refuses starts at the program's call", async (t) => {
  const closed = Client.local(node);
  await closed.close();
  const pile = client.stack('pile');
  let deep: unknown = Symbol('deep');
  for (let i = 0; i < 12; i++) deep = [deep];
  const calls = {
    onClosed: () => closed.stack('pile').push(1),
    withTimeout: () => pile.push(1, { timeoutMs: -1 }),
    withWait: () => pile.pop({ waitMs: 1, timeoutMs: -1 }),
    withLevel: () => pile.top({ level: 'any' as never }),
    withDeepValue: () => pile.push(deep),
    withMany: () => client.pushMany([['pile', deep]]),
    onMap: () => client.map('map').put('key', deep),
  };
  for (const [name, call] of Object.entries(calls)) t.match(firstFrame(await failureOf(call)), name);
});

t.test("an error of the program's own code keeps its trace", async (t) => {
  const own = new TypeError('no luck');
  const { stack } = own;
  const value = {
    get field(): never {
      throw own;
    },
  };
  t.equal(await failureOf(() => client.stack('pile').push(value)), own);
  t.equal(own.stack, stack);
});

t.test('a BUSY refusal formats no stack trace', async (t) => {
  await using small = Client.local(node, { maxQueuedBytes: 100_000 });
  const value = 'x'.repeat(60_000);
  const first = small.stack('events').push(value);
  let formatted = 0;
  const original = Object.getOwnPropertyDescriptor(Error, 'prepareStackTrace');
  Error.prepareStackTrace = () => `trace ${++formatted}`;
  // Some versions of V8 format a trace when the error is created.
  Error.captureStackTrace({});
  const forOneError = formatted;
  const refused = [small.stack('events').push(value), small.pushMany([['events', value]])].map((call) =>
    failureOf(() => call),
  );
  if (original === undefined) Reflect.deleteProperty(Error, 'prepareStackTrace');
  else Object.defineProperty(Error, 'prepareStackTrace', original);
  t.equal(formatted, 3 * forOneError);
  t.match(await Promise.all(refused), [{ code: 'BUSY' }, { code: 'BUSY' }]);
  await first;
});

t.test('NOT_FOUND names the stack', async (t) => {
  const calls: ((name: string) => Promise<unknown>)[] = [
    (name) => client.stack(name).pop(),
    (name) => client.stack(name).popEncoded({ idempotencyKey: name }),
    (name) => client.stack(name).popMany(2),
    (name) => client.stack(name).top(),
    (name) => client.stack(name).size({ level: 'local' }),
    (name) => client.rename(name, 'other'),
    (name) => client.stack(name).move('other'),
    (name) => client.stack(name).range(),
  ];
  // Calls that are made together share a batch.
  const names = ['oak', 'bü"che', 'ash', 'elm'];
  for (const call of calls) {
    const errors = await Promise.all(names.map((name) => failureOf(() => call(name))));
    t.strictSame(
      errors.map(({ message }) => message.split('. ')[0]),
      names.map((name) => `stack ${JSON.stringify(name)} does not exist`),
    );
  }
});

t.test('an option of replicas names the missing option autopilot', async (t) => {
  await t.rejects(RaftNode.start({ voters: 3, dataDir: 'unused' } as never), {
    code: 'BAD_OPTION',
    message: /^voters requires autopilot: true/,
  });
});
