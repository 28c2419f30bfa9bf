import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { unless } from '../pairs/program.ts';
import type { Workload } from '../pairs/workload.ts';
import { numbersIn, WriteLedger } from './write-ledger.ts';

/** Each program pipelines pushes to its own stack, and reads them without awaiting them. Every second one stays on the node that it has reached first. */
const pipelined: Workload = {
  name: 'pipelined writes in order',
  canEmbed: true,
  create() {
    const writers = new Map<string, WriteLedger>();
    return {
      async main(program) {
        const ledger = new WriteLedger();
        writers.set(program.name, ledger);
        const client = await program.connect({ preferLeader: writers.size % 2 === 0 });
        const push = async (): Promise<void> => {
          const outcome = await ledger.write(async (n) => {
            const value = `${n}`.padEnd(n % 100 === 5 && n < 1000 ? 70_000 : 0);
            return (await program.attempt(() => client.stack(program.name).push(value))).outcome;
          });
          if (outcome === 'applied') program.progress();
        };
        const top = async (earlier: Promise<unknown>): Promise<void> => {
          const made = ledger.outcomes.length;
          const read = await program.attempt(() => unless('NOT_FOUND', client.stack(program.name).top()));
          await earlier;
          if (read.outcome !== 'applied') return;
          const [seen = -1] = numbersIn(read.value === undefined ? [] : [read.value]);
          const last = ledger.outcomes.slice(0, made).lastIndexOf('applied');
          assert(seen >= last, `${program.name} read its write ${seen} after it had made write ${last}`);
        };
        await program.repeat(async () => {
          const calls = [];
          for (let i = 0; i < 5 && !program.stopping.aborted; i++) {
            if (i > 0) await sleep(3);
            calls.push(push(), push());
          }
          await top(Promise.all(calls));
        });
      },
      async verify(program) {
        const client = await program.connect();
        for (const [name, ledger] of writers) {
          const stored = numbersIn((await unless('NOT_FOUND', client.stack(name).popMany(10_000))) ?? []);
          ledger.checkOrder(name, stored);
          ledger.checkEffects(name, stored);
          await unless('NOT_FOUND', client.stack(name).drop());
        }
      },
    };
  },
};

export const workloads: readonly Workload[] = [pipelined];
