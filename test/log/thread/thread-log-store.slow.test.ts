// @shares-process
import { once } from 'node:events';
import fs from 'node:fs';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { MessagePort } from 'node:worker_threads';
import t from '../../support/tap.ts';
import { DataDirectory } from '../../../lib/log/directory/data-directory.ts';
import { openLogStore } from '../../../lib/log/thread/thread-log-store.ts';
import type { LogStore, LogWrite } from '../../../lib/log/log-store.ts';
import { DirectAckSocket } from '../../../lib/log/thread/direct-ack-socket.ts';
import { RingWriter } from '../../../lib/log/thread/thread-ring.ts';
import { decodeMessage } from '../../../protocol/peer/peer-codec.ts';
import { socketPair } from '../../support/socket-pair.ts';
import { config, entry, tinySizes, writeOf } from '../support/log-model.ts';
import { testDir } from '../../support/test-dir.ts';
import { until } from '../../support/until.ts';

interface Opened {
  readonly directory: DataDirectory;
  readonly log: LogStore;
  readonly failures: Error[];
  /** Resolves when `ticket` is durable. */
  durable(ticket: number): Promise<number>;
  /** The last ticket told to be durable. */
  newest(): number;
  /** How long that had been so. */
  forMs(): number;
  /** The last ticket whose ack has left automatically. */
  acked(): number;
  close(): Promise<void>;
}

async function openAt(path: string, sizes = tinySizes): Promise<Opened> {
  const members = [{ id: 1, peerAddress: 'localhost:1' }];
  const directory = await DataDirectory.open({ path, clusterId: 'c', nodeId: 1, members, sizes });
  const failures: Error[] = [];
  let newest = -1;
  let forMs = NaN;
  let acked = 0;
  let waiting: { ticket: number; resolve: (ticket: number) => void }[] = [];
  const log = await openLogStore({
    directory,
    sizes,
    events: {
      onDurable: (ticket, sinceMs, left) => {
        newest = ticket;
        acked = left;
        forMs = sinceMs;
        for (const one of waiting) if (one.ticket <= newest) one.resolve(newest);
        waiting = waiting.filter((one) => one.ticket > newest);
      },
      onFailure: (error) => failures.push(error),
    },
  });
  return {
    directory,
    log,
    failures,
    newest: () => newest,
    forMs: () => forMs,
    acked: () => acked,
    durable: (ticket) =>
      newest >= ticket
        ? Promise.resolve(newest)
        : new Promise((resolve) => {
            waiting.push({ ticket, resolve });
          }),
    close: async () => {
      await log.close();
      await directory.close();
    },
  };
}

/** The same write, its records in shared memory. */
function shared(write: LogWrite, buffer: SharedArrayBuffer, offset: number): LogWrite {
  let at = offset;
  const records = write.records.map((bytes) => {
    const view = new Uint8Array(buffer, at, bytes.length);
    view.set(bytes);
    at += bytes.length;
    return view;
  });
  return { ...write, records };
}

t.test('the store appends, reads and recovers, with and without shared memory', async (t) => {
  const path = testDir(t);
  const first = await openAt(path);
  t.equal(first.directory.isNew, true);
  t.strictSame(first.log.recovery.hardState, { term: 0, vote: 0 });
  const written: Uint8Array[] = [];
  const buffers = [new SharedArrayBuffer(1 << 16), new SharedArrayBuffer(1 << 16)];
  for (let i = 1; i <= 200; i++) {
    const one = entry(i, 1, i & 255, 10 + (i % 50));
    written.push(one.bytes);
    const plain = writeOf(i, [one], i === 1 ? { term: 1, vote: 1 } : null);
    first.log.append(i % 3 === 0 ? plain : shared(plain, buffers[i % 2]!, i * 128));
  }
  t.equal(await first.durable(200), 200);
  const slice = await first.log.read(1, 200, 1 << 20);
  t.strictSame(Buffer.from(slice.bytes), Buffer.concat(written));
  t.ok(first.log.stats.segments > 5);
  t.ok(first.log.stats.logBytes > 200 * 60);
  await first.close();
  await first.close();

  const second = await openAt(path);
  t.equal(second.directory.isNew, false);
  t.equal(second.log.recovery.damage, null);
  t.equal(second.log.recovery.lastIndex, 200);
  t.strictSame(second.log.recovery.hardState, { term: 1, vote: 1 });
  t.strictSame(
    [...second.log.recovery.sizes],
    written.map((bytes) => bytes.length),
  );
  t.strictSame(Buffer.from((await second.log.read(7, 7, 1)).bytes), Buffer.from(written[6]!));
  await second.close();
  t.strictSame([...first.failures, ...second.failures], []);
});

t.test('the thread sends acks to the leader itself, and wakes its node only if it cannot', async (t) => {
  const { dialled, accepted } = await socketPair(t);
  const lent = DirectAckSocket.of(dialled)!;
  const { log, durable, newest, acked, close } = await openAt(testDir(t));
  log.append(writeOf(1, [entry(1, 1, 1)], { term: 1, vote: 1 }));
  await durable(1);
  log.announce(false);
  lent.lend();
  log.append({ ...writeOf(2, [entry(2, 1, 2)]), ack: { term: 1, match: 2, channel: lent } });
  const [frame] = (await once(accepted, 'data')) as [Buffer];
  t.match(decodeMessage(frame, 0, frame.length), { kind: 'appendAck', term: 1, match: 2, rejected: false });
  t.equal(newest(), 1, 'it was not woken');
  log.poll();
  while (newest() < 2) {
    await nextTurn();
    log.poll();
  }
  t.equal(acked(), 2);

  lent.reclaim();
  log.append({ ...writeOf(3, [entry(3, 1, 3)]), ack: { term: 1, match: 3, channel: lent } });
  t.equal(await durable(3), 3);
  t.equal(acked(), 2, 'the connection was taken back before');
  log.append({ ...writeOf(4, [entry(4, 1, 4)]), ack: { term: 1, match: 4, channel: null } });
  t.equal(await durable(4), 4);
  await close();
});

t.test('on a channel that cannot be shared, the store sends the ack of its newest write', async (t) => {
  const { log, durable, newest, acked, close } = await openAt(testDir(t));
  const matches: unknown[] = [];
  let isLent = true;
  const send = (frame: Uint8Array): boolean => {
    if (isLent) matches.push(Reflect.get(decodeMessage(frame, 0, frame.length), 'match'));
    return isLent;
  };
  const append = (index: number): void =>
    log.append({
      ...writeOf(index, [entry(index, 1, index)]),
      ack: { term: 1, match: index, channel: { send } },
    });
  log.append(writeOf(1, [entry(1, 1, 1)], { term: 1, vote: 1 }));
  await durable(1);
  log.announce(false);
  append(2);
  t.strictSame(matches, []);
  await until('the ack', () => matches.length > 0);
  t.equal(newest(), 1, 'the node was not woken');
  log.announce(true);
  await durable(2);
  t.strictSame([matches, acked()], [[2], 2], 'a node that asks learns of the write and its ack');

  append(3);
  await durable(3);
  t.strictSame([matches, acked()], [[2, 3], 3], 'also one that has asked before');

  append(4);
  log.append(writeOf(5, [entry(4, 2, 4)], { term: 2, vote: 2 }));
  await durable(5);
  t.strictSame([matches, acked()], [[2, 3], 3], 'the ack of an overwritten entry is not sent');

  log.announce(false);
  isLent = false;
  log.append({ ...writeOf(6, [entry(5, 2, 5)]), ack: { term: 2, match: 5, channel: { send } } });
  await durable(6);
  t.equal(acked(), 3, 'the node is woken for an ack that could not be sent');
  await close();
});

t.test('an ack is not sent when only an earlier write is durable', async (t) => {
  const { log, durable, close } = await openAt(testDir(t));
  const sent: Uint8Array[] = [];
  const channel = { send: (frame: Uint8Array) => sent.push(frame) > 0 };
  // The log thread never learns of the second write, as if the disk were slow.
  log.append(writeOf(1, [entry(1, 1, 1)], { term: 1, vote: 1 }));
  const ringWrites = t.capture(RingWriter.prototype, 'write');
  log.append({ ...writeOf(2, []), ack: { term: 1, match: 2, channel } });
  ringWrites.restore();
  await durable(1);
  t.strictSame(sent, []);
  await close();
});

t.test('one append may use more shared buffers than the thread remembers', async (t) => {
  const { log, failures, durable, close } = await openAt(testDir(t));
  const entries = Array.from({ length: 100 }, (_, i) => entry(i + 1, 1, i, 20));
  const plain = writeOf(1, entries, { term: 1, vote: 1 });
  const records = plain.records.map((bytes) => {
    const view = new Uint8Array(new SharedArrayBuffer(bytes.length));
    view.set(bytes);
    return view;
  });
  log.append({ ...plain, records });
  await Promise.race([durable(1), log.read(1, 1, 1)]);
  t.strictSame(failures, []);
  const slice = await log.read(1, 100, 1 << 20);
  t.strictSame(Buffer.from(slice.bytes), Buffer.concat(plain.records));
  await close();
});

t.test('snapshots are written while the log continues, and the log is compacted after them', async (t) => {
  const path = testDir(t);
  const { log, durable, close } = await openAt(path);
  for (let i = 1; i <= 60; i++)
    log.append(writeOf(i, [entry(i, 1, i, 80)], i === 1 ? { term: 1, vote: 1 } : null));
  await durable(60);
  // What is durable is known sooner than how many segments that took; the answer to a read comes behind both.
  await log.read(60, 60, 1);
  const before = log.stats.segments;
  const meta = { index: 50, term: 1, config, configIndex: 0 };
  const writer = await log.snapshots.create(meta);
  const chunk = Buffer.alloc(100_000, 1);
  const writing = writer.write(chunk);
  chunk.fill(2);
  await writing;
  await writer.write(chunk);
  const stored = await writer.commit();
  t.strictSame(stored.meta, meta);
  t.equal(stored.sizeBytes, 200_000);
  t.strictSame(log.snapshots.latest, stored);
  log.compact(50);
  await log.read(60, 60, 1);
  log.append(writeOf(61, [entry(61, 1, 61)]));
  await durable(61);
  await log.read(61, 61, 1);
  t.ok(log.stats.segments < before, `${log.stats.segments} of ${before} segments are left`);
  t.ok(log.stats.snapshotBytes >= 200_000);
  const reader = await log.snapshots.open(stored);
  const head = await reader.read(99_999, 2);
  const last = await reader.read(199_999, 10);
  t.strictSame([...head], [1, 2], 'chunks are taken as they were when they were given');
  t.equal(last.length, 1);
  t.equal((await reader.read(200_000, 10)).length, 0);
  await reader.close();
  await t.rejects((await log.snapshots.create({ ...meta, index: 55 })).commit('00'), {
    code: 'SNAPSHOT_DAMAGED',
  });
  const aborted = await log.snapshots.create({ ...meta, index: 56 });
  await aborted.abort();
  await close();

  const again = await openAt(path);
  t.equal(again.log.recovery.snapshot?.index, 50);
  t.strictSame(again.log.snapshots.latest, stored);
  t.ok(again.log.recovery.prevIndex > 0 && again.log.recovery.prevIndex <= 50);
  t.equal(again.log.recovery.lastIndex, 61);
  await again.close();
});

t.test('no buffer is detached, because V8 would recompile all code to a slower form', async (t) => {
  const given = t.capture(MessagePort.prototype, 'postMessage', MessagePort.prototype.postMessage);
  const { log, durable, close } = await openAt(testDir(t));
  const meta = { index: 1, term: 1, config, configIndex: 0 };
  log.append(writeOf(1, [entry(1, 1, 1, 80)], { term: 1, vote: 1 }));
  await durable(1);
  const writer = await log.snapshots.create(meta);
  await writer.write(Buffer.alloc(100_000, 1));
  await writer.write(Buffer.alloc(50_000, 2));
  const reader = await log.snapshots.open(await writer.commit());
  t.equal((await reader.read(99_999, 2)).length, 2);
  await reader.close();
  await close();
  const calls = given();
  t.ok(calls.length > 5);
  const buffers = calls
    .flatMap(({ args }) => (args[1] ?? []) as unknown[])
    .filter((one) => one instanceof ArrayBuffer);
  t.strictSame(buffers, []);
});

t.test('an invalid append is reported as a failure, once', async (t) => {
  const { log, durable, failures, close } = await openAt(testDir(t));
  log.append(writeOf(1, [entry(1, 1, 1)], { term: 1, vote: 1 }));
  await durable(1);
  log.append(writeOf(2, [entry(9, 1, 1)]));
  log.append(writeOf(3, [entry(2, 1, 1)]));
  await t.rejects(log.read(1, 1, 1), { code: 'LOG_FAILED' });
  t.equal(failures.length, 1);
  t.match(failures[0], { code: 'LOG_FAILED' });
  await t.rejects(log.read(1, 1, 1), { code: 'LOG_FAILED' });
  await close();
  await t.rejects(log.read(1, 1, 1), { code: 'CLOSED' });
  await t.rejects(log.snapshots.create({ index: 1, term: 1, config, configIndex: 0 }), { code: 'CLOSED' });
});

t.test('close() waits for everything that was appended', async (t) => {
  const path = testDir(t);
  const { log, close } = await openAt(path);
  const tickets = 50;
  for (let i = 1; i <= tickets; i++)
    log.append(writeOf(i, [entry(i, 1, i)], i === 1 ? { term: 1, vote: 1 } : null));
  await close();
  const again = await openAt(path);
  t.equal(again.log.recovery.lastIndex, tickets);
  await again.close();
});

t.test('after announce(false), durable writes are reported by poll() or on request', async (t) => {
  const path = testDir(t);
  const { log, durable, newest, forMs, close } = await openAt(path);
  const term1 = { term: 1, vote: 1 };
  log.announce(false);
  log.append(writeOf(1, [entry(1, 1, 1)], term1));
  const appendedMs = performance.now();
  // If the thread woke this one, a turn of the event loop would bring the news before it is asked for.
  let woken = false;
  while (newest() < 1) {
    await nextTurn();
    if (newest() >= 1) woken = true;
    log.poll();
  }
  t.notOk(woken);
  const durableForMs = forMs();
  t.ok(durableForMs >= 0 && durableForMs <= performance.now() - appendedMs, 'and when that was');

  // The thread may be anywhere when the wish to be woken comes.
  const tickets = 500;
  for (let ticket = 2; ticket <= tickets; ticket++) {
    log.announce(false);
    log.append(writeOf(ticket, [entry(ticket, 1, ticket & 255)]));
    for (let turns = ticket % 8; turns > 0; turns--) await nextTurn();
    log.announce(true);
    t.equal(await durable(ticket), ticket);
  }
  await close();
});

t.test('a damaged log opens and reports the damage, and so does a missing log', async (t) => {
  const path = testDir(t);
  const { log, durable, close } = await openAt(path);
  for (let i = 1; i <= 40; i++)
    log.append(writeOf(i, [entry(i, 1, i, 80)], i === 1 ? { term: 1, vote: 1 } : null));
  await durable(40);
  await close();
  const names = fs.readdirSync(`${path}/log`).filter((name) => name.endsWith('.log'));
  fs.rmSync(`${path}/log/${names[1]!}`);
  const damaged = await openAt(path);
  t.ok(damaged.log.recovery.damage?.file.startsWith(path));
  damaged.log.append(writeOf(1, [entry(41, 1, 1)]));
  await t.rejects(damaged.log.read(99, 99, 1));
  t.match(damaged.failures, [{ code: 'LOG_DAMAGED' }]);
  await damaged.close();

  for (const name of fs.readdirSync(`${path}/log`)) fs.rmSync(`${path}/log/${name}`);
  const directory = await DataDirectory.open({ path, clusterId: 'c', nodeId: 1, members: [] });
  const events = { onDurable: () => {}, onFailure: () => {} };
  const missing = await openLogStore({ directory, events });
  t.match(missing.recovery.damage, { file: `${path}/log`, reason: 'no log segment was found' });
  t.strictSame(missing.recovery.hardState, { term: 1, vote: 1 }, 'the vote file remembers');
  t.ok(missing.recovery.hardStateKnown);
  await missing.close();
  await directory.close();
});

t.test('only their owner can access the files', async (t) => {
  const path = `${testDir(t)}/deep/data`;
  const { log, close } = await openAt(path);
  const writer = await log.snapshots.create({ index: 1, term: 1, config, configIndex: 0 });
  await writer.abort();
  await close();
  t.equal(fs.statSync(path).mode & 0o777, 0o700);
  for (const name of fs.readdirSync(path, { recursive: true }) as string[]) {
    const stat = fs.statSync(`${path}/${name}`);
    t.equal(stat.mode & 0o777, stat.isDirectory() ? 0o700 : 0o600, name);
  }
});

t.test(
  'no message between the threads has its bytes in a Uint8Array, which Deno searches for ports',
  async (t) => {
    const { on, postMessage } = MessagePort.prototype;
    t.teardown(() => void Object.assign(MessagePort.prototype, { on, postMessage }));
    let elements = 0;
    const count = (value: unknown): void => {
      if (value instanceof Uint8Array) elements += value.length;
      else if (typeof value === 'object' && value !== null) Object.values(value).forEach(count);
    };
    Object.assign(MessagePort.prototype, {
      on(this: MessagePort, name: string, listener: (value: unknown) => void) {
        if (name === 'message') on.call(this, name, count);
        return on.call(this, name, listener);
      },
      postMessage(this: MessagePort, ...given: Parameters<MessagePort['postMessage']>) {
        count(given[0]);
        postMessage.apply(this, given);
      },
    });
    const { log, durable, close } = await openAt(testDir(t));
    const first = entry(1, 1, 1, 500);
    log.append(writeOf(1, [first], { term: 1, vote: 1 }));
    await durable(1);
    const memory = new Uint8Array(new SharedArrayBuffer(2000), 8);
    for (const into of [null, memory])
      t.strictSame([...(await log.read(1, 1, 1000, into)).bytes], [...first.bytes]);
    t.strictSame(
      [...memory.subarray(0, first.bytes.length)],
      [...first.bytes],
      'it was read into the memory that was given',
    );
    const writer = await log.snapshots.create({ index: 1, term: 1, config, configIndex: 0 });
    await writer.write(first.bytes);
    const reader = await log.snapshots.open(await writer.commit());
    t.strictSame([...(await reader.read(0, 1000))], [...first.bytes]);
    await close();
    t.equal(elements, 0);
  },
);

t.test('the end of the log is reported only after the writes that were queued before', async (t) => {
  const opened = await openAt(testDir(t));
  for (let index = 1; index <= 20; index++) opened.log.append(writeOf(index, [entry(index, 1, index)]));
  t.match(await opened.log.offer({ first: 1, last: 0 }), { end: { index: 20, term: 1 } });
  await opened.close();
});
