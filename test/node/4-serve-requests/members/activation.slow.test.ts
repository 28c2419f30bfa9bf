// @shares-process
import t from '../../../support/tap.ts';
import { Client } from '../../../../lib/built-in/client.ts';
import { combine, StackMachine } from '../../../../lib/index.ts';
import type { StateMachine } from '../../../../lib/machine/state-machine.ts';
import type { RaftNode } from '../../../../lib/built-in/node.ts';
import { ReadLevel, Status } from '../../../../protocol/constants.ts';
import { StackOp } from '../../../../lib/data/stacks/operations.ts';
import { until } from '../../../support/until.ts';
import { Notes, NoteOp } from '../../../machine/combined/notes.ts';
import { Caller, type Answer } from '../../support/caller.ts';
import { NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { replacing } from '../../../support/replacing.ts';
import { INTERNALS } from '../../../../lib/node/8-api/requests/internals.ts';

const withNotes = (): StateMachine =>
  combine({ name: 'stack', base: new StackMachine(), parts: [new Notes()] });

/** The program's machine before it had notes. */
const before = (): StateMachine => new StackMachine();

/** Stops each node and starts it again with the machine that `machineOf` makes by now. */
async function upgrade(cluster: NodeCluster, ...ids: number[]): Promise<void> {
  for (const id of ids) {
    await cluster.stop(id);
    const node = await cluster.startNode(id);
    await node.ready({ timeoutMs: 10_000 });
  }
}

/** Sends a command to a leader until it is neither lost nor told to come again. */
function command(cluster: NodeCluster, ...body: unknown[]): Promise<Answer> {
  return until(`an answer to ${JSON.stringify(body)}`, async () => {
    const answer = await new Caller(await cluster.leader()).command(...body);
    const again: number[] = [Status.noLeader, Status.busy, Status.shuttingDown];
    return again.includes(answer.status) ? null : answer;
  });
}

const ask = async (node: RaftNode, ...query: unknown[]): Promise<unknown> =>
  (await new Caller(node).query(...query)).value;

t.test('a follower passes on all answers to a run of which the leader refuses a part', async (t) => {
  const cluster = await NodeCluster.start(t, 3, { machineOf: before });
  await command(cluster, StackOp.push, 's', 0);
  cluster.machineOf = withNotes;
  await upgrade(cluster, 1, 2);
  await until('a new leader', async () => {
    const leader = await cluster.leader();
    if (leader.id === 3) await leader.resign();
    return leader.id !== 3;
  });
  await using client = Client.local(cluster.node(3), { timeoutMs: 30_000 });
  await client.stack('s').push(1);
  const calls = [
    client.stack('s').push(2),
    client.send([NoteOp.put, 'a', 'text', 1e9]),
    client.stack('s').push(3),
  ];
  t.match(await Promise.allSettled(calls), [{ value: 3 }, { status: 'rejected' }, { value: 4 }]);
});

t.test('the first command for a new part activates it once all nodes support it', async (t) => {
  const cluster = await NodeCluster.start(t, 3, { machineOf: before });
  await command(cluster, StackOp.push, 's', 1);
  cluster.machineOf = withNotes;
  await upgrade(cluster, 1, 2);
  const early = await command(cluster, NoteOp.put, 'a', 'text', 1e9);
  t.ok(early.status === Status.unsupported || early.status === Status.badCommand, 'refused, whoever leads');
  const leader = await cluster.leader();
  if (leader.id !== 3)
    t.match(early.value, { code: 'UNSUPPORTED', message: /node 3 cannot use it yet: upgrade/ });
  t.notOk(leader.members().features.includes('notes'));
  await upgrade(cluster, 3);
  t.strictSame(await command(cluster, StackOp.push, 's', 2), { status: Status.ok, value: 2 });

  // The two pushes have taken a revision each.
  t.strictSame(await command(cluster, NoteOp.put, 'a', 'text', 1e9), { status: Status.ok, value: 3 });
  for (const node of cluster.nodes) {
    t.match(await ask(node, NoteOp.get, 'a'), ['text', Number]);
    t.strictSame(node.members().features, [
      'revisions',
      'release-2',
      'level:4',
      'quorums',
      'merged-data',
      'engine-level:9',
      'timers',
      'notes',
    ]);
  }

  // It stays active while a node is down, and a node without it is refused.
  await cluster.stop(1);
  const { status, value: revision } = await command(cluster, NoteOp.put, 'b', 'text', 1e9);
  t.equal(status, Status.ok);
  // A new leader's first tick may have counted, too.
  t.ok((revision as number) > 1);
  cluster.machineOf = () => new StackMachine();
  await t.rejects(cluster.startNode(1), {
    code: 'INCOMPATIBLE_VERSION',
    message: /uses timers, notes, which/,
  });
  cluster.machineOf = withNotes;
  await cluster.startNode(1);
  await until('equal states', () => new Set(cluster.nodes.map((n) => n[INTERNALS].state.hash())).size === 1);
  t.end();
});

t.test('due changes happen on all nodes without any command', async (t) => {
  const cluster = await NodeCluster.start(t, 3);
  cluster.machineOf = withNotes;
  await upgrade(cluster, 1, 2, 3);
  await command(cluster, NoteOp.put, 'a', 'text', 300);
  await command(cluster, NoteOp.put, 'b', 'text', 1e9);
  const nodes = cluster.nodes;
  // Local reads, because a linearizable one might bring an entry.
  for (const node of nodes) {
    const local = async (key: string): Promise<unknown> =>
      (await new Caller(node).queryAt(ReadLevel.local, NoteOp.get, key)).value;
    await until('the note to go', async () => ((await local('a')) as unknown[])[0] === null);
    t.match(await local('b'), ['text', Number]);
  }
  await until(
    'equal states',
    () => new Set(nodes.map(({ [INTERNALS]: { state } }) => state.hash())).size === 1,
  );
});

t.test('all features of a machine that does not assign them to commands are activated at once', async (t) => {
  const cluster = await NodeCluster.start(t, 1, {
    machineOf: () => replacing<StateMachine>(new StackMachine(), { features: undefined as never }),
  });
  await command(cluster, StackOp.create, 's');
  await cluster.stop(1);
  cluster.machineOf = () =>
    Object.assign(new StackMachine(), { features: ['counted'], featureOf: undefined });
  const node = await cluster.startNode(1);
  await until('the activation', () => node[INTERNALS].state.features.includes('counted'));
  t.strictSame(node.members().features, ['quorums', 'merged-data', 'engine-level:9', 'revisions', 'counted']);
  await command(cluster, StackOp.push, 's', 1);
  t.equal(node[INTERNALS].state.revision, 1);
});

const ALL = [
  'revisions',
  'timers',
  'notes',
  'release-2',
  'level:4',
  'quorums',
  'merged-data',
  'engine-level:9',
];
const codesOf = (node: RaftNode): string[] => node.explain().findings.map(({ code }) => code);

t.test('a new cluster has everything active, so a first use needs no more than a majority', async (t) => {
  const cluster = await NodeCluster.start(t, 3, { machineOf: withNotes });
  for (const node of cluster.nodes) {
    await node.ready();
    t.match(node.members(), { features: ALL, changing: false });
    t.notOk(codesOf(node).includes('FEATURES_INACTIVE'));
  }
  await cluster.stop((await cluster.leader()).id);
  const put = await command(cluster, NoteOp.put, 'a', 'text', 1e9);
  // The first tick of each new leader has taken a revision before the note.
  const [ticks] = (await ask(await cluster.leader(), NoteOp.ticks)) as [number];
  t.ok(ticks > 0);
  t.strictSame(put, { status: Status.ok, value: ticks + 1 });
});

t.test('an upgraded cluster activates nothing until it is told to, and reminds of that', async (t) => {
  const cluster = await NodeCluster.start(t, 3, { machineOf: before, electionTimeoutMs: 200 });
  await command(cluster, StackOp.push, 's', 1);
  const { features } = (await cluster.leader()).members();
  cluster.machineOf = withNotes;
  await upgrade(cluster, 1, 2, 3);
  const leader = await cluster.leader();
  t.strictSame(leader.members().features, features);
  await until('the reminder', () => codesOf(leader).includes('FEATURES_INACTIVE'));

  const other = (leader.id % 3) + 1;
  await cluster.stop(other);
  await until('the loss to be noticed', () => codesOf(leader).includes('PEER_DOWN'));
  const { status, value } = await command(cluster, NoteOp.put, 'a', 'text', 1e9);
  t.equal(status, Status.unsupported);
  t.notMatch((value as { message: string }).message, /remove/, 'the advice costs no member');
  await using client = Client.local(cluster.nodes[0]!);
  const message = new RegExp(`node ${other} cannot be reached`);
  await t.rejects(client.admin.activateFeatures(), { code: 'UNSUPPORTED', message });

  await (await cluster.startNode(other)).ready();
  const activated = ALL.filter((feature) => !features.includes(feature));
  const plan = await until('all nodes', () =>
    client.admin.activateFeatures({ dryRun: true }).catch(() => null),
  );
  t.strictSame(plan, { activated, features });
  t.strictSame(await client.admin.activateFeatures(), { activated, features: [...features, ...activated] });
  t.strictSame((await client.admin.activateFeatures()).activated, []);
  t.notOk(codesOf(await cluster.leader()).includes('FEATURES_INACTIVE'));
  await cluster.stop(other);
  await until(
    'the first note',
    async () => (await command(cluster, NoteOp.put, 'a', 'x', 1e9)).status === Status.ok,
  );
});
