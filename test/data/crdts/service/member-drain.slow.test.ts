// @shares-process
// Nobody fetches the changes that a member accepts after it has handed over its data for a removal.
import t from '../../../support/tap.ts';
import { StackMachine } from '../../../../lib/data/stacks/state/stack-machine.ts';
import type { SimNode } from '../../../../lib/testing/cluster/sim-node.ts';
import { Simulation } from '../../../../lib/testing/cluster/simulation.ts';
import { MergedCaller } from './support/merged-caller.ts';

const PAST_CLOSURE_MS = 25_000;
const REFUSAL = /this node is being removed/;

class Rig extends Simulation {
  static async start({ nodes = 3, hasData = true } = {}): Promise<Rig> {
    const options = { heartbeatMs: 100, electionTimeoutMs: 1000 };
    const rig = new Rig({ seed: 1, nodes, machine: () => new StackMachine(), options });
    await rig.run(3000);
    if (hasData) await rig.like(rig.leader!);
    await rig.run(1000);
    return rig;
  }

  member(role: string): SimNode {
    return this.nodes.find((node) => node.core.role === role)!;
  }

  /** Resolves to the new value of the counter, or to the refusal. */
  async like(node: SimNode): Promise<number | string> {
    let result: number | string | undefined;
    node.run(() => {
      const adding = new MergedCaller(node.raft!).add('likes', 1);
      void adding.catch(String).then((value) => (result = value));
    });
    await this.until('a response', () => result !== undefined, 5000);
    return result!;
  }

  /** Begins a removal, and resolves as soon as `isFarEnough` returns true. */
  async remove(gone: SimNode, isFarEnough: () => boolean): Promise<void> {
    const leader = this.leader!;
    const voters = leader.core.config.voters.filter((id) => id !== gone.id);
    leader.run(() => void leader.raft!.reconfigure({ voters }).catch(() => undefined));
    for (let steps = 0; !isFarEnough(); steps++) {
      if (steps > 20_000) throw new Error('the removal makes no progress');
      await this.run(0.1);
    }
  }

  isolate(node: SimNode, from: readonly SimNode[] = this.nodes): void {
    for (const { id } of from.filter((other) => other !== node)) {
      this.network.cut(node.id, id);
      this.network.cut(id, node.id);
    }
  }

  async powerCycle(node: SimNode): Promise<void> {
    node.crash(true);
    node.start();
    await this.run(500);
  }
}

for (const role of ['follower', 'leader'])
  for (const hasData of [true, false])
    t.test(`a ${role} that misses its removal accepts no changes; earlier data: ${hasData}`, async (t) => {
      const rig = await Rig.start({ hasData });
      const gone = rig.member(role);
      const others = rig.nodes.filter((node) => node !== gone);
      await rig.remove(gone, () => others.some(({ core }) => core.config.outgoing.length > 0));
      rig.isolate(gone);
      await rig.run(PAST_CLOSURE_MS);
      t.strictSame([rig.leader!.core.config.members.length, gone.core.config.members.length], [2, 3]);
      t.match(await rig.like(gone), REFUSAL, 'after a long partition');
      await rig.powerCycle(gone);
      t.match(await rig.like(gone), REFUSAL, 'after a restart');
      await rig.run(PAST_CLOSURE_MS);
      t.match(await rig.like(gone), REFUSAL, 'long after a restart');
      t.equal(await rig.like(rig.leader!), hasData ? 2 : 1);
    });

for (const restarts of [false, true])
  t.test(`a member accepts changes again if its removal fails; restart: ${restarts}`, async (t) => {
    const rig = await Rig.start();
    const member = rig.member('follower');
    await rig.remove(member, () => member.raft!.merged()!.refusal !== null);
    await rig.powerCycle(rig.leader!);
    if (restarts) await rig.powerCycle(member);
    t.match(await rig.like(member), REFUSAL);
    await rig.run(PAST_CLOSURE_MS);
    t.equal(await rig.like(member), 2);
    rig.isolate(member);
    await rig.powerCycle(member);
    t.equal(await rig.like(member), 3, 'it needs no other node any more');
  });

t.test('a member accepts changes at once if the leader gives up its removal', async (t) => {
  const rig = await Rig.start();
  const [leader, member] = [rig.leader!, rig.member('follower')];
  const voters = [1, 2, 3].filter((id) => id !== member.id);
  const abort = new AbortController();
  leader.run(
    () => void leader.raft!.reconfigure({ voters }, { signal: abort.signal }).catch(() => undefined),
  );
  for (let i = 0; i < 20_000 && member.raft!.merged()!.refusal === null; i++) await rig.run(0.1);
  t.match(member.raft!.merged()!.refusal, 'being removed');
  leader.run(() => abort.abort());
  await rig.run(200);
  t.equal(await rig.like(member), 2);
  await rig.powerCycle(member);
  t.equal(await rig.like(member), 3);
});

t.test('a deposed leader that gives up does not cancel the removal by its successor', async (t) => {
  const rig = await Rig.start({ nodes: 5 });
  const [deposed, gone] = [rig.leader!, rig.member('follower')];
  const others = rig.nodes.filter((node) => node !== deposed && node !== gone);
  rig.isolate(deposed, others);
  await rig.like(deposed);
  const abort = new AbortController();
  const target = { voters: others.map(({ id }) => id) };
  deposed.run(() => void deposed.raft!.reconfigure(target, { signal: abort.signal }).catch(() => undefined));
  await rig.run(5000);
  await rig.remove(gone, () => others.some(({ core }) => core.config.outgoing.length > 0));
  rig.isolate(gone, others);
  await rig.run(2000);
  deposed.run(() => abort.abort());
  await rig.run(300);
  t.equal(rig.leader!.core.config.members.length, 4);
  t.match(await rig.like(gone), REFUSAL);
  t.equal(await rig.like(deposed), 3, 'the deposed leader knows that it has not removed itself');
});
