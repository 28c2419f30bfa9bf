// @shares-process
import t from '../support/tap.ts';
import { StackMachine } from '../../lib/data/stacks/state/stack-machine.ts';
import { Simulation } from '../../lib/testing/cluster/simulation.ts';

t.test('a node whose process outlives its closing is dialled again after a restart', async (t) => {
  const simulation = new Simulation({ seed: 1, nodes: 3, machine: () => new StackMachine() });
  await simulation.run(1000);
  const leader = simulation.leader!;
  const follower = simulation.nodes.find((node) => node !== leader)!;
  const isConnected = (): boolean =>
    leader.raft!.status().peers.some(({ id, connected }) => id === follower.id && connected);
  follower.run(() => void follower.raft!.close());
  await simulation.run(1000);
  t.notOk(isConnected());
  follower.crash(false);
  follower.start();
  await simulation.run(1000);
  t.ok(isConnected());
});
