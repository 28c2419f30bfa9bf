import assert from 'node:assert/strict';
import type { Client } from '../../../lib/client/client.ts';
import { CounterLevel, Counters, IMPORT_PREFIX } from '../../../lib/data/counters/operations.ts';
import { Maps } from '../../../lib/data/maps/operations.ts';
import { SKIPPED_REVISIONS_LEVEL } from '../../../lib/machine/engine-levels.ts';
import { tryOn } from '../../../lib/operations/data-copy.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { type ApiName, apiNames, openApi, type Request, sendWithKey } from '../../sim/pairs/apis.ts';
import type { Workload } from '../../sim/pairs/workload.ts';

const add: Request<number> = {
  client: (client, options) => client.counter('c').add(1, options),
  http: ['POST', '/v1/counters/c'],
  resp: ['counter', 'add', 'c'],
  read: ({ value }) => Number(value),
};

/** Additions with and without idempotency keys. Each gets a number of its own, higher than all that came before. */
const counting = (name: ApiName): Workload => ({
  name: `counters: ${name}`,
  create() {
    const numbers = new Set<number>();
    let highest = 0;
    /** The additions that may have been applied. */
    let possible = 0;
    return {
      async main(program) {
        const api = await openApi(name, program);
        const count = (call: () => Promise<number | undefined>) => async (): Promise<void> => {
          const floor = highest;
          possible++;
          const result = await program.attempt(call);
          if (result.outcome === 'not_applied') possible--;
          if (result.outcome !== 'applied') return;
          const value = result.value!;
          assert(value > floor && !numbers.has(value), `an addition has answered ${value} after ${floor}`);
          numbers.add(value);
          highest = Math.max(highest, value);
          program.progress();
        };
        await program.repeat(
          count(() => api.send(add)),
          count(() => sendWithKey(program, api, add)),
        );
      },
      async verify(program) {
        const counter = (await program.connect()).counter('c');
        const value = await counter.get();
        assert(
          value >= highest && value <= possible,
          `the counter is ${value}, not ${highest} to ${possible}`,
        );
        await counter.delete();
      },
    };
  },
});

const BURST = 1000;
const KEYS = 36 * BURST;

/** One counter, and more idempotency keys than a small node could keep in its memory. There is no data to remove. */
const manyKeys: Workload = {
  name: 'counters: many idempotency keys',
  // Half of the keys come before the event.
  steps: KEYS / BURST / 2,
  create() {
    let acknowledged = 0;
    let sent = 0;
    return {
      async main(program) {
        const client = await program.connect();
        const counter = client.counter('c');
        const addOnce = async (): Promise<void> => {
          const idempotencyKey = program.unique();
          sent++;
          await program.retry(() => counter.add(1, { idempotencyKey }));
          acknowledged++;
        };
        // With a tiny cache each key rewrites whole pages, and the simulated disks would hold gigabytes of them.
        const [burst, keys] = program.hasTinyCache ? [10, 400] : [BURST, KEYS];
        await program.repeat(async () => {
          // One addition goes first, so that an outage does not make thousands repeat themselves.
          await addOnce();
          if (sent < keys) await Promise.all(Array.from({ length: burst }, addOnce));
          // Adding to a counter that exists passes also while the memory is full, so it would not show that.
          await program.retry(() => client.counter('new').add());
          await program.retry(() => client.counter('new').delete());
          program.progress();
        });
      },
      async verify(program) {
        const client = await program.connect();
        await client.counter('new').delete();
        const counter = client.counter('c');
        const value = await counter.get();
        assert(
          value >= acknowledged && value <= sent,
          `the counter is ${value}, not ${acknowledged} to ${sent}`,
        );
        await counter.delete();
      },
    };
  },
};

async function assertSkipped(client: Client, position: number): Promise<void> {
  try {
    await tryOn(client, Maps.changes, { name: 'm', prefix: '', position });
  } catch (error) {
    if (CordwoodError.is(error) && error.code === 'COMPACTED') return;
    throw error;
  }
  assert.fail(`a watch can resume from the skipped revision ${position}`);
}

/** The command with which an import advances job IDs and revisions. No event takes them back. */
const advancedIds: Workload = {
  name: 'counters: advanced IDs',
  create: () => ({
    async main(program) {
      const client = await program.connect();
      let [revision, jobId] = [0, 0];
      await program.repeat(async () => {
        const next = [
          await program.retry(() => client.map('m').put('k', 1)),
          await program.retry(() => client.queue('q').push(1)),
        ] as const;
        assert(next[0] > revision && next[1] > jobId, `${next.join()} came after ${revision},${jobId}`);
        [revision, jobId] = next;
        if (client.partCalls.level('counter') >= CounterLevel.advanceIds) {
          const isRecorded = client.partCalls.level('engine') >= SKIPPED_REVISIONS_LEVEL;
          // Both replicas advance to round numbers, so neither is ever given the revision before such a number.
          [revision, jobId] = [revision - (revision % 1000) + 2000, jobId + 100];
          await program.retry(() =>
            tryOn(client, Counters.advanceIds, { name: IMPORT_PREFIX, revision, jobId }),
          );
          if (isRecorded) await program.retry(() => assertSkipped(client, revision - 1));
        }
        program.progress();
      });
    },
    async verify(program) {
      const client = await program.connect();
      await client.map('m').delete('k');
      await client.queue('q').drop();
    },
  }),
};

export const workloads: readonly Workload[] = [...apiNames.map(counting), manyKeys, advancedIds];
