import { readdirSync } from 'node:fs';
import { mock } from 'node:test';
import t from '../support/tap.ts';
import { type ByteWriter, StackMachine, type StateMachine } from '../../lib/index.ts';
import { startTestNode } from '../../lib/testing.ts';
import { encodeValue } from '../../protocol/msgpack/msgpack.ts';
import { testDir } from '../support/test-dir.ts';
import { expectWarnings } from '../support/expect-warnings.ts';

expectWarnings(t, 'ExperimentalWarning');

t.test('a test node leaves nothing behind, also if it cannot start', async (t) => {
  const directory = (process.env['TMPDIR'] = testDir(t));
  t.teardown(() => delete process.env['TMPDIR']);
  const { client, close } = await startTestNode();
  t.equal(await client.counter('visits').add(), 1);
  await close();
  await close();
  await t.rejects(startTestNode({ machine: StackMachine as never }), { code: 'BAD_OPTION' });
  await t.rejects(startTestNode({ machine: {} as never }), { code: 'BAD_OPTION' });
  t.strictSame(readdirSync(directory), []);
});

t.test('fake timers do not stop a node or its clients', async (t) => {
  const { queueMicrotask } = globalThis;
  mock.timers.enable({ apis: ['setTimeout', 'setInterval', 'setImmediate', 'Date'] });
  // As Jest does.
  globalThis.queueMicrotask = () => undefined;
  try {
    const { client, close } = await startTestNode();
    await client.queue('mails').push('late', { delayMs: 20 });
    const job = await client.queue('mails').take({ waitMs: 60_000 });
    await job!.ack();
    await close();
    t.equal(job!.value, 'late');
  } finally {
    mock.timers.reset();
    globalThis.queueMicrotask = queueMicrotask;
  }
});

t.test('a change wakes a waiting query of a machine that has neither features nor timers', async (t) => {
  let count = 0;
  let waits = (): void => undefined;
  const isWaiting = new Promise<void>((resolve) => (waits = resolve));
  const answer = (out: ByteWriter): number => (out.bytes(encodeValue(count)), 0);
  const machine: StateMachine = {
    name: 'plain',
    version: 1,
    apply: (_bytes, _start, _end, out) => (count++, answer(out)),
    query: (_bytes, _start, _end, out) => answer(out),
    // Longer than the client waits, so only the change can bring the answer.
    waitMs: () => (count > 0 ? 0 : (waits(), 600_000)),
    snapshot: () => new StackMachine().snapshot(),
    restore: () => Promise.resolve(),
  };
  const { client } = await startTestNode({ machine, after: (close) => t.teardown(close) });
  const asked = client.ask('count', { level: 'local', timeoutMs: 30_000 });
  await isWaiting;
  await client.send('add');
  t.equal(await asked, 1);
});

t.test('each test node has a clock of its own, which outlasts the other nodes', async (t) => {
  const now = Date.UTC(2040, 0, 1);
  const { client } = await startTestNode({ now, after: (close) => t.teardown(close) });
  const other = await startTestNode();
  const flow = client.workflow('dated');
  const startedMs = async (): Promise<number> => (await flow.get(await flow.start(null)))!.startedMs;
  t.ok((await startedMs()) >= now);
  await other.close();
  t.ok((await startedMs()) >= now);
});
