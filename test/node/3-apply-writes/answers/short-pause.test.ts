// @shares-process
import t from '../../../support/tap.ts';
import { collection, defineMachine, type StateMachine } from '../../../../lib/machine/index.ts';
import { SimulatedCluster } from '../../../support/cluster/simulated-cluster.ts';

/** No two nodes store the same. */
const machine = (node: number): StateMachine =>
  defineMachine({
    name: 'notes',
    collections: { notes: collection<number>() },
    commands: { note: ({ notes }) => void notes.set('a', node) },
    queries: { size: ({ notes }) => notes.size },
  });

t.test('nodes that differ in an entry which nobody has answered ask for no node that runs', async (t) => {
  for (const seed of [1, 2, 3]) {
    const lines: string[] = [];
    const simulation = new SimulatedCluster({
      seed,
      machine,
      onDiverged: () => undefined,
      trace: (line) => void lines.push(line),
    });
    const { nodes } = simulation;
    const client = simulation.client({ timeoutMs: 60_000 });
    // This opens the session, which takes an entry of its own.
    let isOpen = false;
    void client.send(['open']).catch(() => (isOpen = true));
    await simulation.until('the session', () => isOpen, 10_000);
    await simulation.run(500);
    const leader = simulation.leader!;
    const index = leader.core.lastIndex + 1;
    const followers = nodes.filter((node) => node !== leader);
    for (const node of followers) node.crash(false);
    client.send(['note']).catch(() => undefined);
    await simulation.until('the entry', () => leader.core.durableIndex >= index, 1000);
    leader.crash(false);
    // Only the former leader can win, and the entry is one of an earlier term then.
    for (const node of nodes) node.start();
    await simulation.run(3000);
    const said = lines.join('\n');
    t.match(said, /the answers of this node and of another differ/);
    t.notMatch(said, /serves no requests/, `seed ${seed}`);
  }
});
