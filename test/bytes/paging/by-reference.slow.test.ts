// @shares-process
// Snapshots that name page files, written while commands continue, and opened after a crash or on another disk.
import assert from 'node:assert/strict';
import t from '../../support/tap.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import { pageFilesIn } from '../../../lib/log/pages/page-directory.ts';
import { supportedFeatures } from '../../../lib/machine/features.ts';
import { ReplicatedState } from '../../../lib/machine/sessions/replicated-state.ts';
import { Status } from '../../../protocol/constants.ts';
import { IN_NAMESPACE_OP } from '../../../protocol/namespaces.ts';
import { applyAll } from '../../machine/support/run-machine.ts';
import { Random } from '../../support/random.ts';
import { MixedWorkload } from './mixed-workload.ts';
import { PagedReplica } from './paged-replica.ts';

const seed = Number(process.env['PROPERTY_SEED'] ?? 1);

for (const budgetBytes of [0, 400 << 10, 64 << 20])
  t.test(
    `with a cache of ${budgetBytes} bytes, each snapshot opens as the state that it was taken of`,
    async (t) => {
      const random = new Random(seed + budgetBytes);
      const workload = new MixedWorkload(random);
      const plain = new ReplicatedState(builtInMachine());
      let paged = new PagedReplica(new MemoryDisk(), budgetBytes, random);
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
      const afterCrash = async (): Promise<PagedReplica> => {
        const disk = paged.disk.fork();
        disk.crash((limit) => random.below(limit));
        const replica = new PagedReplica(disk, budgetBytes, random);
        assert.equal(hashes.get(await replica.finish(replica.open())), replica.state.hash());
        return replica;
      };

      let spare = new PagedReplica(new MemoryDisk(), budgetBytes, random);
      for (let round = 1; round <= 6; round++) {
        for (let i = 0; i < 20; i++) apply();
        hashes.set(plain.appliedIndex, plain.hash());
        // A view for a backup keeps slabs that the snapshot must leave out.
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
      hashes.set(plain.appliedIndex, plain.hash());
      const fresh = await afterCrash();
      t.equal(pager.slabBytes, fresh.state.pager.slabBytes, 'a restore neither leaks nor loses a slab');
      const onDisk = pageFilesIn(paged.disk, 'data').map(
        (n) => paged.disk.content(`data/pages/${n}.pages`).length,
      );
      t.ok(onDisk.reduce((sum, bytes) => sum + bytes, 0) < 2 * pager.slabBytes + (1 << 20), 'no stray files');
    },
  );
