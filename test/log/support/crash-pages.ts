import assert from 'node:assert/strict';
import { MapOp } from '../../../lib/data/maps/operations.ts';
import { StackOp } from '../../../lib/data/stacks/operations.ts';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import { supportedFeatures } from '../../../lib/machine/features.ts';
import { PagedReplica } from '../../bytes/paging/paged-replica.ts';
import { applyAll } from '../../machine/support/run-machine.ts';
import { Random } from '../../support/random.ts';
import { crashImages } from './crash-images.ts';
import { stepOf } from './disk-trace.ts';

const CACHE_BYTES = 1 << 20;

/** Operations on snapshots by reference. A crash at any of their steps must leave the old state or the new one. */
export class PageCrashes {
  /** The steps that each operation has taken. */
  readonly steps: Map<string, Set<string>> = new Map();
  /** The indexes of the snapshots that were found after crashes. */
  readonly found: Set<number> = new Set();
  readonly #random = new Random(1);
  readonly #hashes = new Map<number, string>();

  async run(): Promise<void> {
    const [leader, follower] = [this.#replica(new MemoryDisk()), this.#replica(new MemoryDisk())];
    leader.state.applyConfig({ index: 1, timeMs: 0 }, supportedFeatures(leader.state.machine));
    let last = leader.disk;
    for (const round of [1, 2, 3]) {
      const value = Buffer.alloc(round === 3 ? 100 : 18_000, round);
      const commands = [
        [StackOp.drop, 's'],
        [StackOp.push, 's', value],
        [MapOp.put, 'm', 'k', value],
        // Enough for an inner page.
        ...[1, 2, 3, 4].map((n) => [MapOp.put, 'm', `${n}`.repeat(512), `${round}`.repeat(500)]),
      ];
      applyAll(
        leader.state,
        commands.map((body) => ({ body })),
        round,
      );
      this.#hashes.set(leader.state.appliedIndex, leader.state.hash());
      const taken = await this.#crashDuring('snapshot by reference', leader, () =>
        leader.finish(leader.save()),
      );
      last = taken.findLast((image) => image.files().some((path) => path.endsWith('.tmp'))) ?? last;
      await this.#crashDuring('page files received', follower, async () => {
        await follower.finish(follower.fetch(leader), leader);
        await follower.finish(follower.open());
      });
    }
    const disk = last.fork();
    const images = this.#watch('restart with page files', disk, /pages/);
    this.#replica(disk);
    disk.onCall = null;
    for (const image of images) await this.#check(image);
  }

  #replica(disk: MemoryDisk): PagedReplica {
    return new PagedReplica(disk, CACHE_BYTES, this.#random);
  }

  /** Returns a list that gets what a crash may leave, before each step whose name matches. */
  #watch(operation: string, disk: MemoryDisk, names: RegExp = /./): MemoryDisk[] {
    const steps = this.steps.get(operation) ?? new Set();
    this.steps.set(operation, steps);
    const images: MemoryDisk[] = [];
    disk.onCall = (call) => {
      const step = stepOf(disk, 'data', call);
      if (step === null || !names.test(step)) return undefined;
      steps.add(step);
      images.push(...crashImages(disk, 1, images.length));
      return undefined;
    };
    return images;
  }

  async #crashDuring(
    operation: string,
    replica: PagedReplica,
    run: () => Promise<unknown>,
  ): Promise<MemoryDisk[]> {
    const { disk, state } = replica;
    const hadSnapshot = disk.files().some((path) => path.endsWith('.snap'));
    const images = this.#watch(operation, disk);
    await run();
    await replica.settle();
    disk.onCall = null;
    for (const image of images) assert.ok((await this.#check(image.fork())) > 0 || !hadSnapshot);
    for (const image of crashImages(disk, 1, 0)) assert.equal(await this.#check(image), state.appliedIndex);
    return images;
  }

  async #check(image: MemoryDisk): Promise<number> {
    const replica = this.#replica(image);
    assert.equal(replica.damage, null);
    const index = await replica.finish(replica.open());
    if (index > 0) assert.equal(replica.state.hash(), this.#hashes.get(index));
    this.found.add(index);
    return index;
  }
}
