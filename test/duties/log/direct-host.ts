import assert from 'node:assert/strict';
import { randomFillSync } from 'node:crypto';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import { DirectLogStore } from '../../../lib/log/engine/direct-log-store.ts';
import { afterPowerCut } from '../support/durable-state.ts';
import type { DutyCase } from '../support/duty-case.ts';
import { Auditor } from './auditor.ts';
import { logContract } from './contract.ts';
import { SIZES, type StoreHost, StoreUser } from './store-user.ts';

/** Each turn of the event loop is one step of the store. */
const MAX_STEPS = 2000;

function directHost(): StoreHost {
  const [disk, path] = [new MemoryDisk(), 'data'];
  const auditor = new Auditor(path, () => afterPowerCut(disk));
  return {
    disk,
    path,
    channels: { lent: { send: (frame) => (auditor.sending(frame), true) }, reclaimed: { send: () => false } },
    open: async (events) =>
      new DirectLogStore({
        disk,
        path,
        events,
        sizes: SIZES,
        create: false,
        random: randomFillSync,
        // A report arrives before the next step, which could make it true.
        schedule: (step, _bytes, run) => (step === 'deliver' ? queueMicrotask(run) : void setImmediate(run)),
      }),
    claim: (claims) => auditor.check(claims),
    until: async (what, isDone) => {
      for (let steps = 0; !isDone(); await nextTurn())
        assert.ok(steps++ < MAX_STEPS, `waited in vain for ${what}`);
    },
  };
}

/** The contract, for `DirectLogStore` on a disk in memory. */
export const directStoreCases: readonly DutyCase[] = logContract.map((one) => ({
  ...one,
  run: () => StoreUser.run(directHost(), one.run),
}));
