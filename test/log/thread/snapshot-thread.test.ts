import fs from 'node:fs';
import { setTimeout } from 'node:timers/promises';
import { MessagePort, Worker } from 'node:worker_threads';
import t from 'tap';
import { snapshotProgram } from '../../../lib/log/thread/snapshot-program.ts';
import { SnapshotThread } from '../../../lib/log/thread/snapshot-thread.ts';
import { useInstead } from '../../../lib/log/working-directory.ts';
import { config } from '../support/log-model.ts';

const metaOf = (index: number) => ({ index, term: 1, config, configIndex: 1 });

t.test('if a snapshot thread dies, its calls fail, and the next call starts another', async (t) => {
  const path = t.testdir();
  const sent = t.captureFn(MessagePort.prototype.postMessage);
  t.intercept(MessagePort.prototype, 'postMessage', { value: sent });
  const thread = new SnapshotThread(path, 7);
  thread.recovered(null);
  const first = await thread.call({ kind: 'create', meta: metaOf(1) });
  const done = await thread.call({ kind: 'commit', handle: first.handle!, expectedDigest: undefined });
  const { handle = 0 } = await thread.call({ kind: 'create', meta: metaOf(2) });
  t.same(fs.readdirSync(path).filter((name) => name.endsWith('.tmp')).length, 1);

  const port = sent.calls.find(({ args }) => args[0]?.kind === 'call')?.receiver as MessagePort;
  // Nothing it can take.
  port.postMessage(null);
  await t.rejects(thread.call({ kind: 'write', handle, content: new Uint8Array(9) }), { code: 'LOG_FAILED' });

  const { handle: reader = 0 } = await thread.call({ kind: 'open', meta: metaOf(1) });
  t.same(
    fs.readdirSync(path).filter((name) => name.endsWith('.tmp')),
    [],
    'what it left unfinished is gone',
  );
  for (const old of [first.handle!, handle]) {
    const content = new Uint8Array(9);
    await t.rejects(thread.call({ kind: 'write', handle: old, content }), { code: 'CLOSED' });
    await t.rejects(thread.call({ kind: 'read', handle: old, offset: 0, maxBytes: 1 }), { code: 'CLOSED' });
    t.same(await thread.call({ kind: 'abort', handle: old }), {});
    t.same(await thread.call({ kind: 'release', handle: old }), {});
  }
  await thread.call({ kind: 'release', handle: reader });
  t.equal(fs.readdirSync(path).length, 1, 'what it has committed is still there');
  t.equal(done.snapshot?.meta.index, 1);
  await thread.close();
  await t.rejects(thread.call({ kind: 'create', meta: metaOf(3) }), { code: 'CLOSED' });
});

// Node may abort the process if a thread is stopped while it is loading its modules.
t.test(
  'closing right after the start lets the thread load and end its task before it is stopped',
  async (t) => {
    const sent = t.captureFn(MessagePort.prototype.postMessage);
    t.intercept(MessagePort.prototype, 'postMessage', { value: sent });
    const stops = t.captureFn(Worker.prototype.terminate);
    t.intercept(Worker.prototype, 'terminate', { value: stops });
    const thread = new SnapshotThread(t.testdir(), 7);
    thread.warmUp();
    thread.recovered(null);
    const port = sent.calls.find(({ args }) => args[0]?.kind === 'latest')?.receiver as MessagePort;
    const stopsBeforeTheEnd = new Promise((resolve) => {
      port.once('close', () => resolve(stops.calls.length));
    });
    await thread.close();
    t.equal(await stopsBeforeTheEnd, 0);
    t.equal(stops.calls.length, 1);
  },
);

t.test(
  'an idle thread ends, and the next one still knows the newest snapshot',
  // Only the bundler puts the program into memory: `npm run test:one` leaves it out.
  { skip: snapshotProgram === null },
  async (t) => {
    const path = t.testdir();
    const thread = new SnapshotThread(path, 7, 1);
    thread.recovered(null);
    thread.keepAvailable();
    t.ok(thread.isRunning, 'a process that may not change its directory starts the thread in advance');
    useInstead(path);
    for (const index of [1, 2]) {
      const { handle = 0 } = await thread.call({ kind: 'create', meta: metaOf(index) });
      await setTimeout(20);
      t.ok(thread.isRunning, 'a thread with an open file stays');
      await thread.call({ kind: 'commit', handle, expectedDigest: undefined });
      while (thread.isRunning) await setTimeout(1);
    }
    t.equal(fs.readdirSync(path).length, 1, 'the older snapshot is removed');
    const { handle = 0 } = await thread.call({ kind: 'open', meta: metaOf(2) });
    await thread.call({ kind: 'release', handle });
    await thread.close();
  },
);
