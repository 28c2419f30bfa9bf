import assert from 'node:assert/strict';
import type { ClusterEvent } from '../../../sim/pairs/pair-run.ts';
import type { Workload } from '../../../sim/pairs/workload.ts';
import { slowMachine } from '../../support/slow-machine.ts';

const COSTS = { commandMs: 10, snapshotMs: 600 };

/** One follower cannot keep up with the programs. The leader stops meanwhile, and no call may fail. */
const slowFollower: ClusterEvent = {
  name: 'leader stops while a follower is behind',
  losesNodes: true,
  async happen(deployment) {
    const leader = await deployment.ready();
    const slow = deployment.nodes.find((node) => node !== leader)!;
    const costs = { ...COSTS, commandMs: 100 };
    await deployment.stop(slow);
    deployment.codes.set(slow.id, () => slowMachine(costs));
    deployment.start(slow);
    await deployment.until('a backlog', () => (slow.raft?.status().backlogMs ?? 0) > 3000, 60_000);
    await deployment.stop(leader);
    await deployment.sleep(500);
    assert.notEqual((await deployment.ready()).id, slow.id, 'the node that is behind leads');
    deployment.start(leader);
    costs.commandMs = COSTS.commandMs;
    await deployment.until('the end of the backlog', () => slow.raft!.status().backlogMs === 0);
  },
};

/** A command that was acknowledged has run exactly once, also on nodes that skipped it with a snapshot. */
const slowCommands: Workload = {
  name: 'a machine with slow commands and snapshots',
  machine: () => slowMachine(COSTS),
  snapshotMs: COSTS.snapshotMs,
  ownEvents: [slowFollower],
  excludes: {
    'quota full': "namespaces do not have a program's own machine",
  },
  create() {
    const outcomes = new Map<string, string>();
    return {
      async main(program) {
        const client = await program.connect();
        await program.repeat(async () => {
          const id = program.unique();
          const { outcome } = await program.attempt(() => client.send(['add', id]));
          outcomes.set(id, outcome);
          if (outcome === 'applied') program.progress();
        });
      },
      async verify(program) {
        const client = await program.connect();
        const runs = new Map(await client.ask<[string, number][]>(['runs']));
        for (const [id, outcome] of outcomes) {
          const allowed = outcome === 'unknown' ? [0, 1] : [outcome === 'applied' ? 1 : 0];
          const count = runs.get(id) ?? 0;
          assert(allowed.includes(count), `command ${id} was ${outcome}, and has run ${count} times`);
        }
        await client.send(['clear']);
      },
    };
  },
};

export const workloads: readonly Workload[] = [slowCommands];
