// @shares-process
import { setImmediate } from 'node:timers/promises';
import t from '../support/tap.ts';
import { NodeView } from '../../lib/node/8-api/status/node-view.ts';
import { ByteWriter, readU32 } from '../../protocol/byte-writer.ts';
import { beginFrame, endFrame } from '../../protocol/client/client-codec.ts';
import { FRAME_HEADER_BYTES, Kind, Status } from '../../protocol/constants.ts';
import { StackOp } from '../../lib/data/stacks/operations.ts';
import { decodeValue } from '../../protocol/msgpack/msgpack.ts';
import { until } from '../support/until.ts';
import { Caller } from './support/caller.ts';
import { NodeCluster } from '../support/cluster/node-cluster.ts';
import { replacing } from '../support/replacing.ts';

// All nodes share one thread: on a busy machine 5,000 calls at once may take it for longer than a second.
const PATIENT = { disk: 'large-segments', heartbeatMs: 20, electionTimeoutMs: 3000 } as const;

await t.test('a single node works', async (t) => {
  const node = await (await NodeCluster.start(t, 1, PATIENT)).leader();
  const caller = new Caller(node);
  t.strictSame(await caller.command(StackOp.push, 'a', 'x'), { status: Status.ok, value: 1 });
  t.strictSame(await caller.query(StackOp.top, 'a'), { status: Status.ok, value: 'x' });
  await node.close();
});

await t.test('thousands of status requests in one turn are encoded once', async (t) => {
  await using node = await (await NodeCluster.start(t, 1, PATIENT)).leader();

  const made = t.capture(NodeView.prototype, 'status', NodeView.prototype.status);
  const ask = new ByteWriter(16);
  endFrame(ask, beginFrame(ask, Kind.status, 0, 7));
  const out = new ByteWriter(64);
  let answered = (): void => undefined;
  const sink = {
    out,
    flush: () => {
      answered();
    },
  };
  const flushed = (): Promise<void> => new Promise((resolve) => (answered = resolve));
  for (let i = 0; i < 1000; i++) node.query(ask.buffer, 0, ask.position, sink);
  await flushed();
  t.equal(made().length, 1);
  const each = readU32(out.buffer, 0) + 4;
  t.equal(out.position, 1000 * each);
  t.match(decodeValue(out.buffer.subarray(FRAME_HEADER_BYTES, each)), { id: 1, role: 'leader' });
  node.query(ask.buffer, 0, ask.position, sink);
  await flushed();
  t.equal(made().length, 1, 'the next turn has news');
});

await t.test('any of three nodes accepts any request', async (t) => {
  const cluster = await NodeCluster.start(t, 3, PATIENT);
  const { nodes } = cluster;
  const leader = await cluster.leader();
  const callers = nodes.map((n) => new Caller(n));
  await until('all nodes to know the leader', () => nodes.every((n) => n.leader !== null));
  let size = 0;
  for (let round = 0; round < 20; round++) {
    for (const caller of callers) {
      t.strictSame(await caller.command(StackOp.push, 'jobs', `v${size}`), {
        status: Status.ok,
        value: size + 1,
      });
      size++;
    }
    for (const caller of callers) {
      t.strictSame(await caller.query(StackOp.top, 'jobs'), { status: Status.ok, value: `v${size - 1}` });
    }
  }
  const many = await Promise.all(
    Array.from({ length: 5000 }, (_, i) => callers[i % 3]!.command(StackOp.push, 'n', i)),
  );
  t.ok(many.every((a) => a.status === Status.ok));
  t.equal(new Set(many.map((a) => a.value)).size, 5000, 'each push got a size of its own');

  await cluster.stop(leader.id);
  const next = await cluster.leader();
  t.not(next, leader);
  const caller = new Caller(next);
  t.strictSame(await caller.query(StackOp.size, 'n'), { status: Status.ok, value: 5000 });
  for (const id of cluster.ids) await cluster.stop(id);
});

await t.test('a node that has stopped is not the leader while it is still being closed', async (t) => {
  let release = (): void => undefined;
  const released = new Promise<void>((resolve) => (release = resolve));
  const cluster = await NodeCluster.start(t, 1, {
    through: (_id, transport) =>
      replacing(transport, { close: () => released.then(() => transport.close()) }),
  });
  const node = await cluster.leader();
  await until('the listeners to know the leader', () => node.leader);
  const told: unknown[] = [];
  node.onLeader((leader) => told.push(leader));
  const closed = node.close({ transfer: false });
  await setImmediate();
  t.equal(node.leader, null);
  release();
  await closed;
  t.strictSame(told, [null]);
});

await t.test('a node without a leader tells its listeners when it has stopped', async (t) => {
  const cluster = await NodeCluster.start(t, 2);
  await cluster.stop(2);
  await cluster.stop(1);
  const node = await cluster.startNode(1);
  const told: unknown[] = [];
  node.onLeader((leader) => told.push(leader));
  await node.close();
  t.strictSame(told, [null]);
});
