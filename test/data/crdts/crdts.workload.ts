import assert from 'node:assert/strict';
import { Ledger } from '../../sim/pairs/ledger.ts';
import { onOneNode } from '../../sim/pairs/node-failure.ts';
import type { Program } from '../../sim/pairs/program.ts';
import type { Workload } from '../../sim/pairs/workload.ts';

/** Longer than a change needs to reach the other nodes. */
const SPREAD_MS = 50;

/** Whether the event has taken a disk that may have had the only copy of a change which was acknowledged at `atMs`. */
const mayBeLost = ({ costs, eventBeganMs }: Program, atMs: number): boolean =>
  costs.losesDisk === true && Math.abs(atMs - eventBeganMs) < SPREAD_MS;

/** Programs stay with any node, and add to a counter and a set. In the end every node has each change once. */
const changes: Workload = {
  name: 'CRDTs: counters and sets',
  create() {
    const ledger = new Ledger();
    const countedMs: number[] = [];
    let possible = 0;
    return {
      async main(program) {
        const { merged } = await program.connect({ preferLeader: false });
        const count = async (): Promise<void> => {
          possible++;
          const { outcome } = await program.attempt(() => onOneNode(merged.counter('c').add(1)));
          if (outcome === 'not_applied') possible--;
          if (outcome !== 'applied') return;
          countedMs.push(program.nowMs);
          program.progress();
        };
        const insert = async (): Promise<void> => {
          await ledger.send(program, (member) => merged.set('s').add(member));
          const { nowMs } = program;
          ledger.excuseLossIf(() => mayBeLost(program, nowMs));
        };
        // Both programs make this request again and again. If it ran a second time, it would remove the members.
        const dropOnce = (): Promise<void> =>
          program.retry(() => onOneNode(merged.set('s').drop({ idempotencyKey: 'first drop' })));
        await dropOnce();
        await program.repeat(count, insert, dropOnce);
      },
      async verify(program) {
        const states = new Set<string>();
        const least = countedMs.filter((atMs) => !mayBeLost(program, atMs)).length;
        for (const address of program.addresses) {
          const { merged } = await program.connect({ addresses: [address], preferLeader: false });
          const value = await merged.counter('c').get();
          assert(value >= least && value <= possible, `the counter is ${value}, not ${least} to ${possible}`);
          const members: string[] = [];
          for await (const member of merged.set('s').values()) members.push(member);
          for (const member of members) ledger.receive(program, member, true);
          states.add(`${value} ${members.join()}`);
        }
        assert.equal(states.size, 1, 'the nodes have not converged');
        ledger.check();
        const { merged } = await program.connect();
        await merged.counter('c').drop();
        await merged.set('s').drop();
      },
    };
  },
};

export const workloads: readonly Workload[] = [changes];
