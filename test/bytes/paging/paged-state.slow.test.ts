// @shares-process
// No answer and no snapshot depends on what is in memory.
import { encode } from '@msgpack/msgpack';
import assert from 'node:assert/strict';
import t from '../../support/tap.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { NamespaceOp } from '../../../lib/data/namespaces/operations.ts';
import { StackOp } from '../../../lib/data/stacks/operations.ts';
import { supportedFeatures } from '../../../lib/machine/features.ts';
import { collection, defineMachine } from '../../../lib/machine/index.ts';
import { ReplicatedState } from '../../../lib/machine/sessions/replicated-state.ts';
import type { StateMachine } from '../../../lib/machine/state-machine.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeQuery } from '../../../protocol/client/client-codec.ts';
import { Kind, ReadLevel, Status } from '../../../protocol/constants.ts';
import { IN_NAMESPACE_OP } from '../../../protocol/namespaces.ts';
import {
  applyAll,
  applyOne,
  chunked,
  collect,
  keyed,
  responses,
  type Write,
} from '../../machine/support/run-machine.ts';
import { Random } from '../../support/random.ts';
import { MixedWorkload } from './mixed-workload.ts';
import { PagedDisk, SMALL_FILES } from './paged-disk.ts';

const seed = Number(process.env['PROPERTY_SEED'] ?? 1);

function stateOf(machine: StateMachine, paging?: { disk: PagedDisk; budgetBytes: number }): ReplicatedState {
  const state = new ReplicatedState(machine, { maxKeys: 40 });
  if (paging !== undefined) state.startPaging(paging.disk.device, paging.budgetBytes, SMALL_FILES);
  state.pager.poisons = true;
  state.applyConfig({ index: 1, timeMs: 0 }, supportedFeatures(machine));
  return state;
}

function query(state: ReplicatedState, body: unknown): Buffer {
  const out = new ByteWriter(64);
  encodeQuery(out, 1, ReadLevel.local, encode(body));
  const frame = out.take();
  state.query(frame, 0, frame.length, out);
  return out.take();
}

for (const budgetBytes of [0, 400 << 10, 2 << 20])
  t.test(
    `with a cache of ${budgetBytes} bytes, answers and snapshots are those of a state in memory`,
    async (t) => {
      const workload = new MixedWorkload(new Random(seed + budgetBytes));
      const { below } = workload;
      const disk = new PagedDisk();
      const plain = stateOf(builtInMachine());
      const paged = stateOf(builtInMachine(), { disk, budgetBytes });
      const both = (writes: Write[], timeMs: number): ReturnType<typeof applyAll> => {
        const answers = applyAll(plain, writes, timeMs);
        assert.deepEqual(applyAll(paged, writes, timeMs), answers);
        return answers;
      };
      const sessions = [0, 1, 2].map(() => ({
        id: both([{ kind: Kind.openSession }], 1)[0]!.value as number,
        seq: 0,
      }));
      /** Snapshots that are read a piece at a time, while the commands continue. */
      const reading = new Set<() => void>();
      const done = { ok: 0, snapshots: 0 };
      for (let step = 1; step <= 400; step++) {
        const commands = Array.from({ length: 1 + below(12) }, () => workload.command());
        const writes = commands.map((body): Write => {
          const session = sessions[below(5)];
          if (session === undefined) return below(2) === 0 ? { body } : keyed(`key ${below(100)}`, body);
          // Some are repeats, whose answers are still stored.
          const seq = below(5) === 0 ? Math.max(1, session.seq - below(4)) : ++session.seq;
          return { session: session.id, seq, window: Math.min(seq - 1, 6), body };
        });
        for (const [i, { status, value }] of both(writes, 50 * step).entries()) {
          assert.notEqual(status, Status.badCommand, String(value));
          if (status !== Status.ok) continue;
          done.ok++;
          workload.took(commands[i]!, value);
        }
        const asked = workload.query();
        assert.ok(query(paged, asked).equals(query(plain, asked)), `query ${asked.join()}`);
        if (below(3) === 0) paged.pager.work();
        if (below(3) === 0) disk.endJobs();
        if (step % 40 === 0) {
          const views = [plain.snapshot(), paged.snapshot()];
          const [expected, chunks] = views.map((view) => withoutPauses(view.chunks()));
          const next = (): void => {
            const [want, got] = [expected!.next(), chunks!.next()];
            assert.deepEqual(got, want);
            if (want.done !== true) return;
            for (const view of views) view.release();
            reading.delete(next);
            done.snapshots++;
          };
          reading.add(next);
        }
        if (step % 125 === 0) {
          const snapshot = collect(plain.snapshot());
          await plain.restore(chunked(snapshot));
          await disk.during(paged.restore(chunked(snapshot)));
        }
        for (const next of reading) next();
      }
      while (reading.size > 0) for (const next of reading) next();
      t.equal(paged.hash(), plain.hash());
      t.ok(done.ok > 1200 && done.snapshots === 10, JSON.stringify(done));
      disk.settle(paged.pager);
      const { cacheBytes, misses, fileBytes } = paged.pager.status;
      t.ok(misses > 200 && cacheBytes <= budgetBytes, `${misses} misses`);
      t.ok(
        fileBytes < 2 * collect(plain.snapshot()).length + (1 << 20),
        'replaced states have left no files',
      );
      t.ok(paged.unpagedBytes < 100_000, 'all parts say where their data is');
    },
  );

t.test('a machine that catches the error of a damaged page cannot hide it', async (t) => {
  const orNull = (read: () => unknown): unknown => {
    try {
      return read() ?? null;
    } catch {
      return null;
    }
  };
  for (const via of ['command', 'query']) {
    const machine = defineMachine({
      name: 'careless',
      collections: { rows: collection<string>() },
      commands: {
        put: ({ rows }, key: string) => void rows.set(key, 'x'.repeat(20_000)),
        get: ({ rows }, key: string) => orNull(() => rows.get(key)),
      },
      queries: { get: ({ rows }, key: string) => orNull(() => rows.get(key)) },
    });
    const disk = new PagedDisk();
    const state = stateOf(machine, { disk, budgetBytes: 0 });
    for (const key of 'abcd') applyOne(state, { body: ['put', key] });
    disk.settle(state.pager);
    for (const path of disk.disk.files())
      for (let at = 0; at < disk.disk.content(path).length; at += 1000) disk.disk.corrupt(path, at, 1);
    if (via === 'query') t.equal(responses(query(state, ['get', 'a']))[0]!.status, Status.busy);
    else t.throws(() => applyOne(state, { body: ['get', 'a'] }), { code: 'LOG_DAMAGED' });
    t.equal(state.pager.failure === null, via === 'query', 'only a command leaves the state half changed');
    t.throws(() => state.hash(), { code: 'LOG_DAMAGED' });
  }
});

t.test('remembered keys and the answers of clients that died are paged, too', async (t) => {
  const disk = new PagedDisk();
  const state = stateOf(builtInMachine(), { disk, budgetBytes: 1 << 20 });
  const pops = Array.from({ length: 20 }, (_, n) => {
    const value = Buffer.alloc(300_000, n);
    applyAll(
      state,
      [0, 1].map(() => ({ body: [StackOp.push, 's', value] })),
    );
    const session = applyOne(state, { kind: Kind.openSession }).value as number;
    const writes = [{ session, seq: 1, body: [StackOp.pop, 's'] }, keyed(`key ${n}`, [StackOp.pop, 's'])];
    return { writes, answers: applyAll(state, writes) };
  });
  disk.settle(state.pager);
  t.ok(state.pager.status.liveBytes > 36 * 300_000);
  for (const { writes, answers } of pops) assert.deepEqual(applyAll(state, writes), answers);
});

t.test('namespaces are paged, also after a restore, and one that is dropped frees its files', async (t) => {
  const disk = new PagedDisk();
  const state = stateOf(builtInMachine(), { disk, budgetBytes: 0 });
  const pagedBytes = (): number => {
    disk.settle(state.pager);
    return state.pager.status.liveBytes;
  };
  const before = pagedBytes();
  const push = [IN_NAMESPACE_OP, 'shop', [StackOp.push, 's', Buffer.alloc(1 << 20)]];
  t.equal(applyOne(state, { body: push }).status, Status.ok);
  t.ok(pagedBytes() > 1 << 20);
  await disk.during(state.restore(chunked(collect(state.snapshot()))));
  t.ok(pagedBytes() > 1 << 20 && pagedBytes() < 2 << 20);
  applyOne(state, { body: [NamespaceOp.drop, 'shop'] });
  t.ok(pagedBytes() < 1.5 * before + 200_000);
});

t.test('a snapshot that fits neither into memory nor onto the disk is refused', async (t) => {
  const source = stateOf(builtInMachine());
  for (let n = 0; n < 20; n++) applyOne(source, { body: [StackOp.push, 's', Buffer.alloc(1 << 20)] });
  const disk = new PagedDisk();
  disk.disk.capacityBytes = 1 << 20;
  const restored = stateOf(builtInMachine(), { disk, budgetBytes: 0 }).restore(
    chunked(collect(source.snapshot())),
  );
  await t.rejects(disk.during(restored), { code: 'DISK_FULL', message: /Free up space on the disk/ });
});

/** A view yields an empty chunk after a read from the disk, so that its node can do other work. */
function* withoutPauses(chunks: Iterable<Uint8Array>): Generator<Uint8Array> {
  for (const chunk of chunks) if (chunk.length > 0) yield chunk;
}
