// @shares-process
import fs from 'node:fs';
import { setTimeout } from 'node:timers/promises';
import { MessagePort, Worker } from 'node:worker_threads';
import t from '../../support/tap.ts';
import { snapshotProgram } from '../../../lib/log/thread/snapshot-program.ts';
import { SnapshotThread } from '../../../lib/log/thread/snapshot-thread.ts';
import { useInstead } from '../../../lib/log/working-directory.ts';
import { config } from '../support/log-model.ts';
import { testDir } from '../../support/test-dir.ts';

const metaOf = (index: number) => ({ index, term: 1, config, configIndex: 1 });

t.test('if a snapshot thread dies, its calls fail, and the next call starts another', async (t) => {
  const path = testDir(t);
  const sent = t.captureFn(MessagePort.prototype.postMessage);
  t.intercept(MessagePort.prototype, 'postMessage', { value: sent });
  const thread = new SnapshotThread(path, 7, (reason) => t.fail(reason));
  const { store } = thread;
  thread.recovered(null);
  const first = await store.create(metaOf(1));
  const done = await first.commit();
  const oldReader = await store.open(done);
  const second = await store.create(metaOf(2));
  t.strictSame(fs.readdirSync(path).filter((name) => name.endsWith('.tmp')).length, 1);

  const port = sent.calls.find(({ args }) => args[0]?.kind === 'call')?.receiver as MessagePort;
  // Nothing it can take.
  port.postMessage(null);
  await t.rejects(second.write(new Uint8Array(9)), { code: 'LOG_FAILED' });

  const reader = await store.open(done);
  t.strictSame(
    fs.readdirSync(path).filter((name) => name.endsWith('.tmp')),
    [],
    'what it left unfinished is gone',
  );
  const third = await store.create(metaOf(3));
  for (const old of [first, second]) {
    await t.rejects(old.write(new Uint8Array(9)), { code: 'CLOSED' });
    await t.resolves(old.abort());
  }
  await t.rejects(oldReader.read(0, 1), { code: 'CLOSED' });
  await t.resolves(oldReader.close());
  await t.resolves(third.write(new Uint8Array(9)), 'old handles do not reach the files of the new thread');
  await t.resolves(reader.read(0, 1));
  await third.abort();
  await reader.close();
  const names = fs.readdirSync(path);
  t.equal(names.length, 2, 'what it has committed is still there, with its parity');
  t.equal(done.meta.index, 1);
  t.equal(store.bytes, fs.statSync(`${path}/${names[0]!}`).size);
  await thread.close();
  await t.rejects(store.create(metaOf(3)), { code: 'CLOSED' });
});

// Node may abort the process if a thread is stopped while it is loading its modules.
t.test(
  'closing right after the start lets the thread load and end its task before it is stopped',
  async (t) => {
    const sent = t.captureFn(MessagePort.prototype.postMessage);
    t.intercept(MessagePort.prototype, 'postMessage', { value: sent });
    const stops = t.captureFn(Worker.prototype.terminate);
    t.intercept(Worker.prototype, 'terminate', { value: stops });
    const thread = new SnapshotThread(testDir(t), 7, (reason) => t.fail(reason));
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
    const path = testDir(t);
    const thread = new SnapshotThread(path, 7, (reason) => t.fail(reason), 1);
    thread.recovered(null);
    thread.keepAvailable();
    t.ok(thread.isRunning, 'a process that may not change its directory starts the thread in advance');
    useInstead(path);
    for (const index of [1, 2]) {
      const writer = await thread.store.create(metaOf(index));
      await setTimeout(20);
      t.ok(thread.isRunning, 'a thread with an open file stays');
      await writer.commit();
      while (thread.isRunning) await setTimeout(1);
    }
    t.equal(fs.readdirSync(path).length, 2, 'the older snapshot is removed with its parity');
    const reader = await thread.store.open(thread.store.latest!);
    t.equal(reader.snapshot.meta.index, 2);
    await reader.close();
    await thread.close();
  },
);
