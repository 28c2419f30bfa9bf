import assert from 'node:assert/strict';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import type { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import { DirectLogStore } from '../../../lib/log/engine/direct-log-store.ts';
import type { LogDamage } from '../../../lib/log/log-store.ts';
import { DirectPageDevice } from '../../../lib/log/pages/direct-page-device.ts';
import { streamBytesOf } from '../../../lib/log/snapshots/snapshot-file.ts';
import { ReplicatedState } from '../../../lib/machine/sessions/replicated-state.ts';
import { readNewest, writeSnapshot } from '../../../lib/node/3-apply-writes/snapshots/snapshot-content.ts';
import type { Runtime } from '../../../lib/util/runtime.ts';
import { config } from '../../log/support/log-model.ts';
import type { Random } from '../../support/random.ts';
import { SMALL_FILES } from './paged-disk.ts';

/** A state with its snapshots and page files. Its disk does one thing for each call of `step`. */
export class PagedReplica {
  readonly state: ReplicatedState = new ReplicatedState(builtInMachine());
  readonly disk: MemoryDisk;
  readonly #random: Random;
  readonly #log: DirectLogStore;
  /** The page thread and the snapshot thread each keep their order. */
  readonly #queues: (() => void)[][] = [[], []];
  readonly #runtime = {
    now: () => 0,
    defer: (run: () => void) => this.#queues[1]!.push(run),
  } as unknown as Runtime;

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

  get damage(): LogDamage | null {
    return this.#log.recovery.damage;
  }

  async step(): Promise<void> {
    this.#queues[this.#random.below(2)]!.shift()?.();
    for (let hop = 0; hop < 20; hop++) await Promise.resolve();
    this.state.pager.work();
  }

  async finish<T>(promise: Promise<T>, ...others: PagedReplica[]): Promise<T> {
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
    const checkpoint = this.state.pager.checkpoint((...args) => snapshots.syncPages(...args));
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
  async fetch(other: PagedReplica): Promise<void> {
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
