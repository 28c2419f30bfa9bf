// @shares-process
import t from '../../../support/tap.ts';
import type { ReplicatedState } from '../../../../lib/machine/sessions/replicated-state.ts';
import { dismiss, Replies, type Sink } from '../../../../lib/node/0-base/loop/replies.ts';
import {
  PendingReads,
  type PendingReadsDeps,
} from '../../../../lib/node/4-serve-requests/reads/pending-reads.ts';
import { systemRuntime } from '../../../../lib/util/runtime.ts';
import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { encodeQuery, encodeResponse, frameRequestId } from '../../../../protocol/client/client-codec.ts';
import { ReadLevel, Status } from '../../../../protocol/constants.ts';

const QUERY_BYTES = 100;
const ANSWER_BYTES = 3 << 20;
const MAX_ASIDE_BYTES = 10 * QUERY_BYTES;

/** Reads of a node, the requests for a read index that nobody waits for any more, and the queries that were answered, in order. */
function setUp(runtime: object = systemRuntime): {
  reads: PendingReads;
  lost: number[];
  answered: number[];
  state: ReplicatedState;
} {
  const lost: number[] = [];
  const answered: number[] = [];
  const reads = new PendingReads({
    core: { readLost: (token: number) => lost.push(token) },
    replies: new Replies(1),
    runtime,
    options: { maxUncommittedBytes: MAX_ASIDE_BYTES },
  } as unknown as PendingReadsDeps);
  const state = {
    pager: { reads: 0, files: null },
    query: (bytes: Uint8Array, start: number, _end: number, out: ByteWriter) => {
      const id = frameRequestId(bytes, start);
      answered.push(id);
      encodeResponse(out, id, Status.ok, new Uint8Array(id >= 100 ? ANSWER_BYTES : 1));
    },
  } as unknown as ReplicatedState;
  return { reads, lost, answered, state };
}

function client(): Sink {
  return { out: new ByteWriter(64), flush: () => undefined };
}

function leave(reads: PendingReads, sink: Sink): void {
  dismiss(sink);
  reads.detach(sink);
}

/** A query; those with numbers from 100 up have large answers. */
function ask(reads: PendingReads, sink: Sink, id: number, nowMs = 0): void {
  const out = new ByteWriter(QUERY_BYTES);
  encodeQuery(out, id, ReadLevel.linearizable, new Uint8Array(QUERY_BYTES - 8 - 4));
  reads.add(out.buffer, 0, out.position, sink, { now: nowMs });
}

t.test('disconnected clients do not count, whatever their reads waited for', async (t) => {
  const { reads, lost, answered, state } = setUp();
  const gone = client();
  ask(reads, gone, 1);
  reads.confirmed(reads.ask(), 7);
  ask(reads, gone, 2);
  const token = reads.ask();
  ask(reads, gone, 3);
  t.ok(reads.bytes > 0);
  leave(reads, gone);
  t.equal(reads.bytes, 0);
  t.equal(reads.ask(), 0, 'nobody asks');
  t.strictSame(lost, [token]);
  reads.confirmed(token, 7);
  t.equal(reads.serve(state, 7), 'nothing');
  t.strictSame(answered, []);
});

t.test('other clients that share a read index with disconnected ones are answered', async (t) => {
  const { reads, lost, answered, state } = setUp();
  const [gone, stays] = [client(), client()];
  ask(reads, gone, 1);
  const each = reads.bytes;
  ask(reads, stays, 2);
  ask(reads, gone, 3);
  const token = reads.ask();
  leave(reads, gone);
  leave(reads, gone);
  t.equal(reads.bytes, each);
  t.strictSame(lost, []);
  reads.confirmed(token, 7);
  reads.serve(state, 7);
  t.strictSame(answered, [2]);
  t.equal(reads.bytes, 0);
});

t.test('a client that disconnects during its answer needs no further work', async (t) => {
  const { reads, answered, state } = setUp();
  const gone: Sink = {
    out: new ByteWriter(64),
    flush: () => {
      leave(reads, gone);
    },
  };
  const other = client();
  ask(reads, gone, 100);
  ask(reads, gone, 101);
  ask(reads, other, 1);
  reads.confirmed(reads.ask(), 7);
  ask(reads, gone, 102);
  reads.confirmed(reads.ask(), 7);
  t.equal(reads.serve(state, 7), 'nothing');
  t.strictSame(answered, [100, 1]);
  t.equal(reads.bytes, 0);
});

t.test('clients with full sockets wait, and are served once they have room', async (t) => {
  const { reads, answered, state } = setUp();
  const slow = { ...client(), full: true };
  ask(reads, slow, 1);
  reads.confirmed(reads.ask(), 7);
  t.equal(reads.serve(state, 7), 'stalled');
  ask(reads, client(), 2);
  reads.confirmed(reads.ask(), 7);
  t.equal(reads.serve(state, 7), 'stalled');
  t.strictSame(answered, [2]);
  slow.full = false;
  t.equal(reads.serve(state, 7), 'nothing');
  t.strictSame(answered, [2, 1]);
  t.equal(reads.bytes, 0);
});

t.test('queries of clients that do not read their answers delay nobody else', async (t) => {
  const { reads, answered, state } = setUp();
  const slow = { ...client(), full: true };
  for (let id = 1; id <= 5; id++) ask(reads, slow, id);
  t.equal(reads.bytes, 5 * QUERY_BYTES);
  reads.confirmed(reads.ask(), 7);
  reads.serve(state, 7);
  t.equal(reads.bytes, 0, 'the node has done its part');
  t.equal(reads.asideBytes, 5 * QUERY_BYTES);
  slow.full = false;
  reads.serve(state, 7);
  t.strictSame(answered, [1, 2, 3, 4, 5]);
  t.equal(reads.asideBytes, 0);
});

t.test('when too many queries wait for slow clients, those with the most are disconnected', async (t) => {
  const { reads, answered, state } = setUp();
  const cut: number[] = [];
  const slow = [2, 5, 1, 4].map((queries) => {
    const sink = {
      ...client(),
      full: true,
      cutOff: () => {
        cut.push(queries);
        leave(reads, sink);
      },
    };
    for (let i = 0; i < queries; i++) ask(reads, sink, queries);
    return sink;
  });
  reads.confirmed(reads.ask(), 7);
  t.equal(reads.serve(state, 7), 'stalled');
  t.strictSame(cut, [5]);
  t.equal(reads.asideBytes, 7 * QUERY_BYTES);
  for (const sink of slow) sink.full = false;
  t.equal(reads.serve(state, 7), 'nothing');
  t.strictSame(answered, [2, 2, 1, 4, 4, 4, 4]);
  t.equal(reads.asideBytes, 0);
});

t.test('a read without a read index is dropped at its timeout, and one with an index waits', async (t) => {
  const { reads, lost, answered, state } = setUp();
  const sink = client();
  ask(reads, sink, 1, 10);
  reads.confirmed(reads.ask(), 7);
  ask(reads, sink, 2, 20);
  const old = reads.ask();
  ask(reads, sink, 3, 30);
  const young = reads.ask();
  reads.expire(30);
  t.strictSame(lost, [old]);
  t.equal(frameRequestId(sink.out.buffer, 0), 2, 'refused');
  reads.confirmed(young, 7);
  reads.serve(state, 6);
  t.strictSame(answered, []);
  reads.serve(state, 7);
  t.strictSame(answered, [1, 3]);
  t.equal(reads.bytes, 0);
});

t.test('queries that miss are prefetched in groups, and their turn ends when its time is over', async (t) => {
  let nowMs = 0;
  const { reads, answered, state } = setUp({ ...systemRuntime, random: () => 1, now: () => nowMs });
  const pager = { reads: 0, files: null };
  const groups: number[] = [];
  const cold = {
    pager,
    query(...args: Parameters<ReplicatedState['query']>) {
      if (answered.length === 0) pager.reads++;
      state.query(...args);
    },
    prefetch(_: Uint8Array, start: number) {
      groups.push(start / QUERY_BYTES);
      pager.reads++;
      nowMs += 6;
      return start + 10 * QUERY_BYTES;
    },
  } as unknown as ReplicatedState;
  const sink = client();
  for (let id = 0; id < 50; id++) ask(reads, sink, id);
  reads.confirmed(reads.ask(), 7);
  t.equal(reads.serve(cold, 7), 'more');
  t.strictSame([groups, answered.length], [[1, 11], 21]);
  t.equal(reads.serve(cold, 7), 'nothing');
  t.strictSame([groups, answered.length], [[1, 11], 50], 'nothing is prefetched until a query misses again');
});
