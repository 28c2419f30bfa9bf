// @shares-process
import t from '../support/tap.ts';
import { StackMachine } from '../../lib/data/stacks/state/stack-machine.ts';
import { Simulation } from '../../lib/testing/cluster/simulation.ts';

// Each start after a crash begins a new file of the log, however little the old one holds.
t.test('a node that keeps crashing does not fill its disk with files of its log', async (t) => {
  const simulation = new Simulation({
    seed: 1,
    nodes: 1,
    machine: () => new StackMachine(),
    options: { snapshotLogBytes: 1 << 20 },
  });
  const [node] = simulation.nodes;
  let most = 0;
  for (let crashes = 0; crashes < 200; crashes++) {
    await simulation.until('a leader', () => simulation.leader !== undefined, 10_000);
    await simulation.run(300);
    most = Math.max(most, node!.raft!.metrics().segments);
    node!.crash(false);
    node!.start();
  }
  t.ok(most > 50, `${most} files at most: the crashes leave some`);
  t.ok(most < 80, `${most} files at most`);
});
