// @shares-process
// Nobody fetches the changes that a member accepts after it has handed over its data for a removal.
import t from '../../../support/tap.ts';
import { Lane, PeerKind } from '../../../../protocol/constants.ts';
import { peerFrame, peerFrameKind } from '../../../../protocol/peer/peer-frame.ts';
import { encodeMergedReopen } from '../../../../protocol/peer/peer-merged.ts';
import { RemovalFence } from '../../../../lib/data/crdts/service/removal-fence.ts';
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

  /** Withholds the frames of these kinds from `node`. The result delivers those of one kind, or ends the withholding. */
  withhold(node: SimNode, kinds: readonly number[]): { deliver(kind: number): number; end(): void } {
    const transport = node.listening!;
    const arrived = transport.arrived.bind(transport);
    const held: { kind: number; deliver(): void }[] = [];
    transport.arrived = (from, lane, frames, bytes) => {
      const others = frames.filter((frame) => !kinds.includes(peerFrameKind(frame, 0)));
      for (const frame of frames.filter((each) => !others.includes(each)))
        held.push({ kind: peerFrameKind(frame, 0), deliver: () => arrived(from, lane, [frame]) });
      arrived(from, lane, others, bytes);
    };
    return {
      deliver: (kind) => {
        const due = held.splice(0).filter((frame) => frame.kind === kind);
        for (const frame of due) frame.deliver();
        return due.length;
      },
      end: () => void (transport.arrived = arrived),
    };
  }

  /** Begins a removal. `end` becomes `done`, or the code of the error. */
  beginRemoval(gone: SimNode): { end?: string; abort(): void } {
    const leader = this.leader!;
    const voters = leader.core.config.voters.filter((id) => id !== gone.id);
    const controller = new AbortController();
    const removal: { end?: string; abort(): void } = { abort: () => leader.run(() => controller.abort()) };
    leader.run(() => {
      void leader.raft!.reconfigure({ voters }, { signal: controller.signal, timeoutMs: 600_000 }).then(
        () => (removal.end = 'done'),
        (error: unknown) => (removal.end = (error as { code: string }).code),
      );
    });
    return removal;
  }

  /** Resolves when `member` has closed its fence, and has answered. */
  async handOverOf(member: SimNode): Promise<void> {
    await this.until('the hand-over', () => member.raft!.merged()!.refusal !== null, 5000);
    await this.run(100);
  }

  findingsOf(node: SimNode): string[] {
    return node.raft!.explain().findings.map(({ code }) => code);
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

const DATA = [PeerKind.mergedChanges, PeerKind.mergedQuestion];

for (const givesUp of [false, true])
  t.test(
    `a removal that is in the log, but not committed, keeps the member closed; given up: ${givesUp}`,
    async (t) => {
      const rig = await Rig.start();
      const leader = rig.leader!;
      const [gone, other] = rig.nodes.filter((node) => node !== leader) as [SimNode, SimNode];
      // Heartbeats and reads still work.
      const links = [gone, other].map((node) => rig.withhold(node, [PeerKind.append]));
      const removal = rig.beginRemoval(gone);
      await rig.until('the proposal', () => leader.core.config.outgoing.length > 0, 5000);
      if (givesUp) removal.abort();
      await rig.run(2 * PAST_CLOSURE_MS);
      t.strictSame([rig.leader?.id, gone.core.config.outgoing], [leader.id, []]);
      t.match(await rig.like(gone), REFUSAL);
      t.ok(rig.findingsOf(gone).includes('MERGED_CLOSED'));
      links[1]!.end();
      await rig.until('the removal', () => rig.leader?.core.config.members.length === 2, 30_000);
      t.equal(await rig.like(rig.leader!), 2);
    },
  );

t.test(
  'a member stays closed while a leader that cannot renew the hand-over may still remove it',
  async (t) => {
    const rig = await Rig.start();
    const [leader, member] = [rig.leader!, rig.member('follower')];
    const answers = rig.withhold(leader, [PeerKind.mergedClosed]);
    const removal = rig.beginRemoval(member);
    await rig.handOverOf(member);
    rig.withhold(member, [PeerKind.mergedClose]);
    await rig.run(2 * PAST_CLOSURE_MS);
    t.match(await rig.like(member), REFUSAL);
    removal.abort();
    answers.end();
    await rig.run(10_000);
    t.equal(await rig.like(member), 2, 'the leader opens the fence although its cancellation was lost');
    t.notOk(rig.findingsOf(member).includes('MERGED_CLOSED'));
  },
);

for (const between of ['a cancellation', 'another leader'])
  t.test(`the answer to an earlier hand-over removes nobody after ${between}`, async (t) => {
    const rig = await Rig.start();
    const leader = rig.leader!;
    const [member, other] = rig.nodes.filter((node) => node !== leader) as [SimNode, SimNode];
    const answers = rig.withhold(leader, [PeerKind.mergedClosed, ...DATA]);
    const data = rig.withhold(other, DATA);
    const transfer = async (from: SimNode, to: SimNode): Promise<void> => {
      from.run(() => void from.raft!.transferLeadershipTo(to.id));
      await rig.until('the transfer', () => rig.leader === to && to.core.termCommitted, 5000);
    };
    let removal = rig.beginRemoval(member);
    await rig.handOverOf(member);
    if (between === 'a cancellation') removal.abort();
    await rig.run(100);
    const requests = rig.withhold(member, [PeerKind.mergedClose]);
    if (between === 'another leader') {
      await transfer(leader, other);
      await rig.run(PAST_CLOSURE_MS);
    }
    t.equal(await rig.like(member), 2);
    if (between === 'another leader') await transfer(other, leader);
    else removal = rig.beginRemoval(member);
    await rig.run(100);
    t.equal(answers.deliver(PeerKind.mergedClosed), 1);
    await rig.run(3000);
    t.equal(leader.core.config.members.length, 3);
    for (const link of [answers, data, requests]) link.end();
    await rig.until('the removal', () => removal.end !== undefined, 30_000);
    t.strictSame([removal.end, await rig.like(leader)], ['done', 3]);
  });

t.test('a grant from before a later hand-over does not open the fence', async (t) => {
  const rig = await Rig.start();
  const [leader, member] = [rig.leader!, rig.member('follower')];
  const answers = rig.withhold(leader, [PeerKind.mergedClosed]);
  const first = rig.beginRemoval(member);
  await rig.handOverOf(member);
  const toMember = rig.withhold(member, [PeerKind.mergedClose]);
  first.abort();
  await rig.run(100);
  toMember.end();
  const grants = rig.withhold(member, [PeerKind.mergedReopen]);
  await rig.run(PAST_CLOSURE_MS);
  answers.end();
  await rig.remove(member, () => leader.core.config.outgoing.length > 0);
  rig.isolate(member);
  t.ok(grants.deliver(PeerKind.mergedReopen) > 0);
  t.match(await rig.like(member), REFUSAL);
});

t.test('a deposed leader that has not noticed its successor grants nothing', async (t) => {
  const rig = await Rig.start({ nodes: 5 });
  const [deposed, gone] = [rig.leader!, rig.member('follower')];
  const others = rig.nodes.filter((node) => node !== deposed && node !== gone);
  const grants = rig.withhold(gone, [PeerKind.mergedReopen]);
  const [request] = peerFrame(encodeMergedReopen, { isGranted: false, requestId: 7 });
  const ask = async (): Promise<number> => {
    deposed.listening!.arrived(gone.id, Lane.control, [Uint8Array.from(request!)]);
    await rig.run(500);
    return grants.deliver(PeerKind.mergedReopen);
  };
  t.equal(await ask(), 1, 'it grants the request while it has a quorum');
  rig.isolate(deposed, others);
  t.strictSame([await ask(), deposed.core.role], [0, 'leader']);
});

for (const role of ['follower', 'leader'])
  for (const hasData of [true, false])
    t.test(
      `a ${role} whose disk hangs is removed only from a cluster without CRDTs; data: ${hasData}`,
      async (t) => {
        const rig = await Rig.start({ hasData });
        t.capture(RemovalFence.prototype, 'recorded', () => new Promise(() => undefined));
        const removal = rig.beginRemoval(rig.member(role));
        await rig.run(10_000);
        t.equal(removal.end, hasData ? undefined : 'done');
      },
    );

t.test('a member that could not record its hand-over tries again', async (t) => {
  const rig = await Rig.start();
  const gone = rig.member('follower');
  gone.storage.disk.onCall = ({ path }) => {
    if (path.includes('journal-leaving')) throw Object.assign(new Error('I/O error'), { code: 'EIO' });
    return undefined;
  };
  await rig.remove(gone, () => rig.leader!.core.config.outgoing.length > 0);
  rig.isolate(gone);
  await rig.run(2000);
  gone.storage.disk.onCall = null;
  await rig.run(10_000);
  await rig.powerCycle(gone);
  t.match(await rig.like(gone), REFUSAL);
});
