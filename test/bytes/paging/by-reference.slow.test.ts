// Snapshots that name page files, written while commands go on, and opened after a crash or on another disk.
import assert from 'node:assert/strict';
import t from 'tap';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import { DirectLogStore } from '../../../lib/log/engine/direct-log-store.ts';
import { DirectPageDevice } from '../../../lib/log/pages/direct-page-device.ts';
import { pageFilesIn } from '../../../lib/log/pages/page-directory.ts';
import { streamBytesOf } from '../../../lib/log/snapshots/snapshot-file.ts';
import { supportedFeatures } from '../../../lib/machine/features.ts';
import { ReplicatedState } from '../../../lib/machine/sessions/replicated-state.ts';
import { readNewest, writeSnapshot } from '../../../lib/node/snapshots/snapshot-content.ts';
import type { Runtime } from '../../../lib/util/runtime.ts';
import { Status } from '../../../protocol/constants.ts';
import { IN_NAMESPACE_OP } from '../../../protocol/namespaces.ts';
import { config } from '../../log/support/log-model.ts';
import { applyAll } from '../../machine/support/run-machine.ts';
import { Random } from '../../support/random.ts';
import { MixedWorkload } from './mixed-workload.ts';
import { SMALL_FILES } from './paged-disk.ts';

const seed = Number(process.env['PROPERTY_SEED'] ?? 1);

/** A state with its snapshots and page files. Its disk does one thing for each call of `step`. */
class Replica {
  readonly state = new ReplicatedState(builtInMachine());
  readonly disk: MemoryDisk;
  readonly #random: Random;
  readonly #log: DirectLogStore;
  /** The page thread and the snapshot thread each keep their order. */
  readonly #queues: (() => void)[][] = [[], []];
  readonly #runtime = { defer: (run: () => void) => this.#queues[1]!.push(run) } as unknown as Runtime;

  constructor(disk: MemoryDisk, budgetBytes: number, random: Random) {
    this.disk = disk;
    this.#random = random;
    const newSeed = (): number => random.below(2 ** 32);
    const device = new DirectPageDevice(disk, 'data', (_, run) => this.#queues[0]!.push(run), newSeed);
    this.state.startPaging(device, budgetBytes, SMALL_FILES);
    this.state.pager.poisons = true;
    this.#log = new DirectLogStore({
      disk,
      path: 'data',
      events: { onDurable: () => undefined, onFailure: assert.ifError },
      schedule: (_step, _bytes, run) => this.#queues[1]!.push(run),
      random: (bytes) => bytes.fill(1),
      sizes: { minSegmentBytes: 4096, fillBytes: 512 },
    });
    this.#log.snapshots.pinWith((numbers) => this.state.pager.pin(numbers));
  }

  async step(): Promise<void> {
    this.#queues[this.#random.below(2)]!.shift()?.();
    for (let hop = 0; hop < 20; hop++) await undefined;
    this.state.pager.work();
  }

  async finish<T>(promise: Promise<T>, ...others: Replica[]): Promise<T> {
    let isOver = false as boolean;
    promise.finally(() => (isOver = true)).catch(() => undefined);
    while (!isOver) for (const replica of [this, ...others]) await replica.step();
    return promise;
  }

  async settle(): Promise<void> {
    while (this.state.pager.work() || this.#queues.some(({ length }) => length > 0)) await this.step();
  }

  save(): Promise<unknown> {
    const { snapshots } = this.#log;
    const checkpoint = this.state.pager.checkpoint((file, from) => snapshots.syncPages(file, from));
    const meta = { index: this.state.appliedIndex, term: 1, config, configIndex: 0 };
    const view = this.state.snapshotByReference(checkpoint);
    return writeSnapshot(snapshots, meta, view, { runtime: this.#runtime, checkpoint });
  }

  open(): Promise<number> {
    return readNewest(this.#log.snapshots, this.#runtime, (pieces, { pages = [] }) =>
      this.state.restoreWithPages(pieces, pages),
    );
  }

  /** Receives the newest snapshot of `other`, in pieces that fit no boundary. */
  async fetch(other: Replica): Promise<void> {
    const reader = await other.#log.snapshots.open(other.#log.snapshots.latest!);
    const { meta, sizeBytes: afterBytes, digest } = reader.snapshot;
    const pages = reader.snapshot.pages!.map((file) => ({
      ...file,
      number: this.state.pager.reserveNumber(),
    }));
    const writer = await this.#log.snapshots.create(meta, { afterBytes, pages });
    for (let offset = 0; offset < streamBytesOf(reader.snapshot);) {
      const piece = await reader.read(offset, 1 + this.#random.below(60_000));
      await writer.write(piece);
      offset += piece.length;
    }
    await Promise.all([writer.commit(digest), reader.close()]);
  }
}

for (const budgetBytes of [0, 400 << 10, 64 << 20])
  t.test(
    `with a cache of ${budgetBytes} bytes, each snapshot opens as the state that it was taken of`,
    async (t) => {
      const random = new Random(seed + budgetBytes);
      const workload = new MixedWorkload(random);
      const plain = new ReplicatedState(builtInMachine());
      let paged = new Replica(new MemoryDisk(), budgetBytes, random);
      for (const state of [plain, paged.state])
        state.applyConfig({ index: 1, timeMs: 0 }, supportedFeatures(state.machine));
      const hashes = new Map([[0, new ReplicatedState(builtInMachine()).hash()]]);
      const apply = (): void => {
        const commands = Array.from({ length: 1 + random.below(6) }, () => workload.command());
        const writes = commands.map((body) => ({
          body: random.below(8) === 0 ? [IN_NAMESPACE_OP, 'n', body] : body,
        }));
        const timeMs = 50 * plain.appliedIndex;
        const answers = applyAll(plain, writes, timeMs);
        assert.deepEqual(applyAll(paged.state, writes, timeMs), answers);
        for (const [i, { status, value }] of answers.entries())
          if (status === Status.ok) workload.took(commands[i]!, value);
      };
      const afterCrash = async (): Promise<Replica> => {
        const disk = paged.disk.fork();
        disk.crash((limit) => random.below(limit));
        const replica = new Replica(disk, budgetBytes, random);
        assert.equal(hashes.get(await replica.finish(replica.open())), replica.state.hash());
        return replica;
      };

      let spare = new Replica(new MemoryDisk(), budgetBytes, random);
      for (let round = 1; round <= 9; round++) {
        for (let i = 0; i < 20; i++) apply();
        hashes.set(plain.appliedIndex, plain.hash());
        // A view for a backup lends slabs that the snapshot must leave out.
        const older = round % 2 === 0 ? paged.state.snapshot() : null;
        let isSaved = false as boolean;
        const saved = paged.save().finally(() => (isSaved = true));
        for (let steps = 1; !isSaved; steps++) {
          if (steps < 200 && random.below(6) === 0) apply();
          await paged.step();
          if (steps === 10 * round) await afterCrash();
        }
        await saved;
        await paged.settle();
        await afterCrash();
        hashes.set(plain.appliedIndex, plain.hash());
        await paged.finish(paged.save());
        older?.release();
        if (round % 3 === 1) paged = await afterCrash();
        else if (round % 3 === 2) {
          await spare.finish(spare.fetch(paged), paged);
          await spare.finish(spare.open());
          [paged, spare] = [spare, paged];
        }
      }
      t.equal(paged.state.hash(), plain.hash());

      await paged.settle();
      await paged.finish(paged.save());
      await paged.settle();
      const { pager } = paged.state;
      const fresh = await (hashes.set(plain.appliedIndex, plain.hash()), afterCrash());
      t.equal(pager.slabBytes, fresh.state.pager.slabBytes, 'a restore neither leaks nor loses a slab');
      const onDisk = pageFilesIn(paged.disk, 'data').map(
        (n) => paged.disk.content(`data/pages/${n}.pages`).length,
      );
      t.ok(onDisk.reduce((sum, bytes) => sum + bytes, 0) < 2 * pager.slabBytes + (1 << 20), 'no stray files');
    },
  );
