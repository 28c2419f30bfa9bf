// @shares-process
import t from '../../support/tap.ts';
import { Status } from '../../../protocol/constants.ts';
import { StackOp } from '../../../lib/data/stacks/operations.ts';
import { Caller, type Answer } from '../../node/support/caller.ts';
import { SimulatedCluster, stacksOnly } from '../../support/cluster/simulated-cluster.ts';

t.test('a client whose log entry was replaced does not get the answer to the new entry', async (t) => {
  const simulation = await SimulatedCluster.start({ machine: stacksOnly });
  const old = simulation.leader!;
  await simulation.run(100);
  simulation.isolate(old.id);
  /** Several entries; the requests of both clients have the same numbers. */
  const push = async (caller: Caller, stack: string): Promise<Promise<Answer>[]> => {
    const answers: Promise<Answer>[] = [];
    for (let i = 0; i < 5; i++) {
      answers.push(caller.command(StackOp.push, stack, i));
      await simulation.run(5);
    }
    return answers;
  };
  const lost = new Caller(old.raft!);
  const statuses: number[] = [];
  for (const answer of await push(lost, 'a')) void answer.then(({ status }) => statuses.push(status));
  await simulation.until('another leader', () => simulation.leader !== old, 5000);
  const next = new Caller(simulation.leader!.raft!);
  const kept = await push(next, 'b');
  await simulation.until('its answers', () => next.waiting === 0, 5000);
  t.strictSame(
    await Promise.all(kept),
    kept.map((_, i) => ({ status: Status.ok, value: i + 1 })),
  );

  simulation.network.heal();
  const isBack = (): boolean => old.raft!.status().appliedIndex === simulation.leader!.core.commitIndex;
  await simulation.until('the old leader to follow', isBack, 5000);
  t.strictSame(statuses, Array(5).fill(Status.unknown));
});
