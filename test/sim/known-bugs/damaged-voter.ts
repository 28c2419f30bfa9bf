import { StackMachine } from '../../../lib/data/stacks/state/stack-machine.ts';
import { Random } from '../../../lib/core/random.ts';
import { Simulation } from '../../../lib/testing/cluster/simulation.ts';
import { below, pick } from '../../../lib/testing/scenario.ts';
import { entriesOnDisk, wipeEntry } from '../support/log-rot.ts';

/**
 * One follower misses some commits, the other loses one of them from its log, and the leader is down. Random faults hardly
 * ever bring that about: a node that reaches any other copy has repaired its log within a round trip. The simulator's own
 * checks must notice if the two elect a leader.
 */
export async function damagedVoter(seed: number): Promise<void> {
  const random = new Random(seed);
  const simulation = new Simulation({ seed, nodes: 3, machine: () => new StackMachine() });
  const client = simulation.client({ timeoutMs: 60_000 });
  const push = async (count: number): Promise<void> => {
    for (let i = 0; i < count; i++) {
      let isDone = false;
      void client
        .stack('s')
        .push(i)
        .then(() => (isDone = true));
      await simulation.until('a push', () => isDone, 30_000);
    }
  };
  await push(1);
  const leader = simulation.leader!;
  const followers = simulation.nodes.filter((node) => node !== leader);
  const behind = pick(random, followers);
  const damaged = followers.find((node) => node !== behind)!;
  behind.crash(false);
  const firstMissed = leader.core.lastIndex + 1;
  await push(3 + below(random, 5));
  await simulation.run(100);
  for (const node of [leader, damaged]) node.crash(false);
  wipeEntry(damaged, entriesOnDisk(damaged).get(firstMissed + below(random, 2))!);
  for (const node of followers) node.start();
  await simulation.run(3000);
  leader.start();
  await push(1);
}
