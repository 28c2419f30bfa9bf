import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import {
  builtInMachine,
  Client,
  collection,
  combine,
  defineMachine,
  RaftNode,
  type SnapshotView,
  StackMachine,
  type StateMachine,
  wrapMachine,
} from '../../lib/index.ts';
import { MapPart } from '../../lib/primitives.ts';
import t, { type Test } from '../support/tap.ts';
import { testDir } from '../support/test-dir.ts';
import { until } from '../support/until.ts';
import { BlobMachine, patternOf, StreamingBlobMachine } from './support/blob-machine.ts';

const ignore = (): void => undefined;
const logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };

async function start(t: Test, dataDir: string, machine: StateMachine): Promise<[RaftNode, Client]> {
  const node = await RaftNode.start({ autopilot: true, voters: 1, dataDir, machine, logger });
  t.teardown(() => node.close());
  await node.ready();
  return [node, Client.local(node)];
}

/** Collects all chunks of the inner machine before it uses any. */
function collecting(inner: StateMachine): StateMachine {
  const snapshot = (): SnapshotView => {
    const view = inner.snapshot();
    return {
      version: view.version ?? inner.version,
      async *chunks() {
        yield await buffer(view.chunks<true>());
      },
      release: () => view.release(),
    };
  };
  return wrapMachine(inner, { snapshot });
}

const combined = (base: StateMachine): StateMachine =>
  combine({ name: 'blob', base, parts: [new MapPart()] });
const FORMS: Record<string, (blob: StateMachine) => StateMachine> = {
  alone: (blob) => blob,
  combined,
  wrapped: (blob) => collecting(combined(blob)),
};

for (const [name, form] of Object.entries(FORMS))
  t.test(`asynchronous chunks from a reused buffer: ${name}`, async (t) => {
    const dataDir = testDir(t);
    // The initial content is in no log entry, so only a snapshot can restore it.
    const blob = new StreamingBlobMachine(patternOf(1_000_000));
    const [node, client] = await start(t, dataDir, form(blob));
    if (name !== 'alone') await client.map('m').put('k', 1);
    await client.send('the last command');
    const { appliedIndex } = node.status();
    t.ok((await node.takeSnapshot()).index >= appliedIndex);
    const backup = await buffer(await node.backup());
    t.ok(backup.length > 1_000_000 && backup.includes('the last command'));
    await node.close();
    const restored = new StreamingBlobMachine();
    await start(t, dataDir, form(restored));
    t.ok(restored.content.equals(blob.content));
  });

t.test('takeSnapshot reports failures, and a stalled stream does not block close', async (t) => {
  let chunks = (): Readable =>
    new Readable({
      read() {
        this.destroy(new Error('no such file'));
      },
    });
  let open = 0;
  const snapshot = (): SnapshotView => (open++, { chunks, release: () => open-- });
  const [node, client] = await start(
    t,
    testDir(t),
    wrapMachine(new BlobMachine(), { snapshot, isStable: true }),
  );
  await client.send(1);
  await t.rejects(node.takeSnapshot(), { code: 'MACHINE_FAILED', message: /no such file/ });
  chunks = () => Readable.from([Buffer.of(1)]);
  t.strictSame(
    await node.takeSnapshot(),
    await node.takeSnapshot(),
    'an unchanged state needs no new snapshot',
  );
  await t.rejects(node.takeSnapshot({ signal: AbortSignal.abort() }), { code: 'ABORTED' });
  await t.rejects(node.takeSnapshot({ wait: true } as object), { code: 'BAD_OPTION' });

  let isRead = false;
  chunks = () => new Readable({ read: () => void (isRead = true) });
  await client.send(2);
  await t.rejects(node.takeSnapshot({ timeoutMs: 20 }), { code: 'TIMEOUT', outcome: 'unknown' });
  await until('the stream to be read', () => isRead);
  await client.send(3);
  await Promise.all([t.rejects(node.takeSnapshot(), { code: 'SHUTTING_DOWN' }), node.close()]);
  t.equal(open, 0, 'every view has been released');
});

t.test('an invalid or stalled snapshot never replaces the log, and the node still closes', async (t) => {
  const dataDir = testDir(t);
  let chunks: unknown;
  const snapshot = (): SnapshotView => ({ chunks: () => chunks, release: ignore }) as SnapshotView;
  const blob = new BlobMachine();
  const [node, client] = await start(t, dataDir, wrapMachine(blob, { snapshot }));
  // oxlint-disable-next-line typescript/prefer-promise-reject-errors -- User code may reject with any value.
  const rejectsWithoutReason = { next: () => Promise.reject() };
  const cases: [unknown, RegExp][] = [
    [Buffer.of(1, 2), /not Number/],
    [[new ArrayBuffer(8)], /not ArrayBuffer/],
    [[Float64Array.of(0.5)], /not Float64Array/],
    [Readable.from(['text']), /not String/],
    [{ [Symbol.asyncIterator]: () => rejectsWithoutReason }, /failed: undefined/],
  ];
  for (const [invalid, message] of cases) {
    chunks = invalid;
    await client.send(message.source);
    await t.rejects(node.takeSnapshot(), { code: 'MACHINE_FAILED', message });
  }
  chunks = new Readable({ read: ignore });
  await node.close();
  const restored = new BlobMachine();
  await start(t, dataDir, restored);
  t.ok(restored.content.length > 0 && restored.content.equals(blob.content));
});

t.test('a synchronous reader of asynchronous chunks fails instead of saving a partial state', async (t) => {
  const machine = combined(new StreamingBlobMachine(patternOf(8)));
  machine.activate!(new MapPart().name);
  t.throws(() => [...machine.snapshot().chunks()], /for await/);
});

t.test("a wrapper may keep and modify the chunks of the package's machines", async (t) => {
  const rows = defineMachine({
    name: 'rows',
    collections: { rows: collection() },
    commands: { add: ({ rows }, value: unknown) => rows.set(`${rows.size}`, value) },
  });
  const cases: [StateMachine, (client: Client, value: string) => Promise<unknown>][] = [
    [builtInMachine(), (client, value) => client.map('m').put(value.slice(0, 9), value)],
    [new StackMachine(), (client, value) => client.stack('s').push(value)],
    [rows, (client, value) => client.send(['add', value])],
  ];
  const dir = testDir(t);
  for (const [n, [machine, add]] of cases.entries()) {
    const [, client] = await start(t, `${dir}/${n}`, machine);
    await Promise.all(Array.from({ length: 1000 }, (_, i) => add(client, `${i} `.repeat(200))));
    const read = (each: (chunk: Uint8Array) => Uint8Array): Buffer => {
      const view = machine.snapshot();
      const chunks = Array.from(view.chunks(), each);
      view.release();
      return Buffer.concat(chunks);
    };
    const expected = read((chunk) => Buffer.from(chunk));
    read((chunk) => chunk.fill(0));
    t.ok(read((chunk) => chunk).equals(expected), machine.name);
  }
});

t.test('an async snapshot() or chunks() fails the snapshot with an explanation', async (t) => {
  let view = (): unknown => Promise.reject(new Error('late'));
  const snapshot = (): SnapshotView => view() as SnapshotView;
  const [node, client] = await start(t, testDir(t), wrapMachine(new BlobMachine(), { snapshot }));
  await client.send(1);
  await t.rejects(node.takeSnapshot(), { code: 'MACHINE_FAILED', message: /not return a promise/ });
  view = () => ({ chunks: () => Promise.reject(new Error('late')), release: ignore });
  await t.rejects(node.takeSnapshot(), { code: 'MACHINE_FAILED', message: /or an async iterable/ });
});
