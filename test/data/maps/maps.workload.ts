import assert from 'node:assert/strict';
import { call } from '../../../lib/client/part-calls.ts';
import type { MapPage } from '../../../lib/data/maps/client/map-codec.ts';
import { Maps } from '../../../lib/data/maps/operations.ts';
import { Ledger } from '../../sim/pairs/ledger.ts';
import { unless } from '../../sim/pairs/program.ts';
import type { Workload } from '../../sim/pairs/workload.ts';

const CODE_TTL_MS = 500;

/** Programs count by compare-and-set and watch each other: no update is lost, no read is stale, no change is skipped. */
const compareAndSet: Workload = {
  name: 'maps: compare-and-set and watches',
  create() {
    const ledger = new Ledger();
    let highest = 0;
    return {
      async main(program) {
        const client = await program.connect();
        const map = client.map<number>('m');
        const increment = async (): Promise<void> => {
          const floor = highest;
          const { value = 0, revision = 0 } = (await program.retry(() => map.entry('count'))) ?? {};
          assert(value >= floor, `a read shows ${value} after ${floor} was acknowledged`);
          const conditions = [{ key: 'count', revision }];
          const changes = (item: string) => [
            { key: 'count', value: value + 1 },
            { map: 'history', key: item, value: value + 1 },
          ];
          const sent = ledger.send(
            program,
            (item) => map.transact({ conditions, changes: changes(item) }),
            'CONFLICT',
          );
          if ((await sent).outcome === 'applied') highest = Math.max(highest, value + 1);
        };
        const watch = async (): Promise<void> => {
          let last: number | undefined;
          for await (const event of map.watch('count', { initial: true, signal: program.stopping })) {
            if (event.type !== 'put') continue;
            assert.equal(event.value, (last ?? event.value - 1) + 1, 'a watch reports each change once');
            last = event.value;
            program.progress();
          }
        };
        await Promise.all([program.repeat(increment), unless('ABORTED', watch())]);
      },
      async verify(program) {
        const client = await program.connect();
        const counts: number[] = [];
        for await (const { key, value } of client.map<number>('history').list()) {
          ledger.receive(program, key);
          counts.push(value);
        }
        ledger.check();
        assert.equal(new Set(counts).size, counts.length, 'two transactions have met the same condition');
        assert.equal(await client.map('m').get('count'), counts.length, 'a transaction was applied in part');
        for (const name of ['m', 'history']) await client.map(name).clear();
      },
    };
  },
};

/** Each program registers itself. Its entry is there as long as it lives, and comes back if it had to end. */
const registry: Workload = {
  name: 'maps: kept entries',
  create: () => ({
    async main(program) {
      const map = (await program.connect()).map('services');
      const kept = await program.retry(() => map.keep(program.name, 'here'));
      await program.repeat(async () => {
        kept.signal.throwIfAborted();
        if ((await program.retry(() => map.get(program.name))) !== undefined) program.progress();
        else assert(program.costs.endsLeases, `the entry of ${program.name} has ended while it was kept`);
      });
      await kept.release();
    },
    async verify(program) {
      const map = (await program.connect()).map('services');
      // Those of programs that were killed end automatically.
      while ((await map.count()) > 0) await program.pause();
    },
  }),
};

/** A code that has expired stays gone, whatever happens to the cluster. */
const codes: Workload = {
  name: 'maps: entries that expire',
  create: () => ({
    async main(program) {
      const client = await program.connect();
      const map = client.map('codes');
      await program.repeat(async () => {
        const key = program.unique();
        await program.retry(() => map.put(key, 1, { ttlMs: CODE_TTL_MS }));
        const putMs = program.nowMs;
        for (;;) {
          const isOver = program.nowMs > putMs + 2 * CODE_TTL_MS && program.costs.stopsExpiry !== true;
          if ((await program.retry(() => map.get(key))) === undefined) break;
          assert(!isOver, `${key} is read ${program.nowMs - putMs} ms after it was put`);
          await program.pause();
        }
        program.progress();
      });
    },
    async verify(program) {
      // Unlike `list` and `count`, this shows an expired entry until the timers have deleted it.
      const { partCalls } = await program.connect();
      const stored = (): Promise<MapPage> => call(partCalls, Maps.listUpTo, { name: 'codes' }, undefined);
      while ((await stored()).entries.length > 0) await program.pause();
    },
  }),
};

export const workloads: readonly Workload[] = [compareAndSet, registry, codes];
