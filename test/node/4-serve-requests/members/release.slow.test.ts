// @shares-process
import t from '../../../support/tap.ts';
import { combine, StackMachine } from '../../../../lib/index.ts';
import { LockPart } from '../../../../lib/data/locks/state/lock-part.ts';
import { MapPart } from '../../../../lib/data/maps/state/map-part.ts';
import { RELEASE_2 } from '../../../../lib/machine/features.ts';
import { machineError } from '../../../../lib/machine/shared/answer-value.ts';
import type { ApplyMeta, StateMachine } from '../../../../lib/machine/state-machine.ts';
import type { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { Status } from '../../../../protocol/constants.ts';
import { LockOp } from '../../../../lib/data/locks/operations.ts';
import { MapOp } from '../../../../lib/data/maps/operations.ts';
import { StackOp } from '../../../../lib/data/stacks/operations.ts';
import { encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { until } from '../../../support/until.ts';
import { Caller, type Answer } from '../../support/caller.ts';
import { NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { replacing } from '../../../support/replacing.ts';
import { INTERNALS } from '../../../../lib/node/8-api/requests/internals.ts';

/** An operation that only the next version has. */
const GREET = 15;

class NextStacks extends StackMachine {
  override featureOf(bytes: Uint8Array, start: number): string | null {
    return bytes[start + 1] === GREET ? RELEASE_2 : null;
  }

  override apply(bytes: Uint8Array, start: number, end: number, out: ByteWriter, meta?: ApplyMeta): number {
    if (bytes[start + 1] !== GREET) return super.apply(bytes, start, end, out);
    out.bytes(encodeValue(`hello from entry ${meta!.index}`));
    return Status.ok;
  }
}

const machine = (base: StateMachine): StateMachine => {
  const locks = new LockPart();
  return combine({ name: 'stack', base, parts: [locks, new MapPart({ locks })] });
};

/** The machine of the version before: it gates no operations on stacks, and knows no feature of a release. */
function earlier(): StateMachine {
  const whole = machine(new StackMachine());
  return replacing(whole, { features: whole.features!.filter((feature) => feature !== RELEASE_2) });
}

const again: readonly number[] = [Status.noLeader, Status.busy, Status.shuttingDown, Status.unknown];

function command(cluster: NodeCluster, ...body: unknown[]): Promise<Answer> {
  return until(`an answer to ${JSON.stringify(body)}`, async () => {
    const answer = await new Caller(await cluster.leader()).command(...body);
    return again.includes(answer.status) ? null : answer;
  });
}

/** Waits until all nodes have applied the same entries, and returns the different hashes of their answers. */
async function hashes(cluster: NodeCluster): Promise<number[]> {
  const states = cluster.nodes.map(({ [INTERNALS]: { state } }) => state);
  await until('all entries everywhere', () => new Set(states.map((one) => one.appliedIndex)).size === 1);
  return [...new Set(states.map(({ answersHash }) => answersHash))];
}

t.test('nodes of two versions agree, whoever of them leads', async (t) => {
  const cluster = await NodeCluster.start(t, 3, {
    machineOf: (id) => (id === 3 ? machine(new NextStacks()) : earlier()),
  });
  for (const leader of [3, 1]) {
    await (await cluster.settled()).transferLeadershipTo(leader);
    await command(cluster, StackOp.push, 's', 1);
    const { status } = await command(cluster, GREET, 's');
    t.equal(status, leader === 3 ? Status.unsupported : Status.badCommand);
    t.equal((await hashes(cluster)).length, 1);
  }
  t.strictSame(cluster.errors, []);

  // A snapshot remembers the activation.
  cluster.machineOf = () => machine(new NextStacks());
  for (const id of [1, 2]) {
    await cluster.stop(id);
    await cluster.startNode(id);
  }
  await until('the leader to meet the upgraded nodes', async () => {
    const { members } = (await cluster.leader()).members();
    return members.every(({ features }) => features?.includes(RELEASE_2));
  });
  t.match(await command(cluster, GREET, 's'), { status: Status.ok, value: /^hello/ });
  t.equal((await cluster.leader()).members().features.at(-1), RELEASE_2);
  for (const node of cluster.nodes) {
    const { appliedIndex } = node[INTERNALS].state;
    node.snapshot();
    await until('a snapshot', () => node.status().snapshotIndex >= appliedIndex);
  }
  for (const id of [1, 2, 3]) {
    await cluster.stop(id);
    await cluster.startNode(id);
  }
  t.match(await command(cluster, GREET, 's'), { status: Status.ok, value: /^hello/ });
  t.equal((await hashes(cluster)).length, 1);
  t.strictSame(cluster.errors, []);
});

t.test('people read corrected sentences, and replicas compare those of version 0.1.0', async (t) => {
  const cluster = await NodeCluster.start(t, 1, { machineOf: () => machine(new StackMachine()) });
  await command(cluster, MapOp.put, 'm', 'k', 1);
  const { status, value } = await command(cluster, MapOp.put, 'm', 'k', 1, 0);
  t.equal(status, Status.conflict);
  t.match(value, /^the key has revision \d+, and it was to be new$/);
  const body = encodeValue(value);
  t.match(
    machineError(status, body, 0, body.length).message,
    /^the key has revision \d+, but it must not exist yet$/,
  );

  await command(cluster, LockOp.acquire, 'l', 'ann', 60_000);
  t.strictSame(await command(cluster, LockOp.acquire, 'l', 'ben', 60_000), {
    status: Status.conflict,
    value: 'The lock is held by another client.',
  });
});
