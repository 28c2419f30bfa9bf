// @shares-process
import t, { type Test } from '../support/tap.ts';
import { Client, Status } from '../../lib/client.ts';
import { TcpChannel } from '../../lib/client/link/tcp-channel.ts';
import { Kind } from '../../protocol/constants.ts';
import { PATIENCE_MS } from '../support/until.ts';
import { type FakeLink, FakeCluster, type Frame } from './support/fake-cluster.ts';
import { ClockedClient } from './support/fake-requests.ts';

/** Its time limits are too long for a process that gets only a small part of a core. */
const open = async (cluster: FakeCluster, options: object = {}): Promise<Client> =>
  Client.connect({
    addresses: cluster.addresses,
    timeoutMs: PATIENCE_MS,
    connectTimeoutMs: PATIENCE_MS,
    stallMs: PATIENCE_MS,
    ...options,
  });

/** Lets the time limit of a call pass, and checks that it ends with `code`. */
async function rejectsInTime(
  t: Test,
  client: ClockedClient,
  call: Promise<unknown>,
  code: string,
): Promise<void> {
  const rejected = t.rejects(call, { code, outcome: 'not_applied' });
  await client.pass(200);
  await rejected;
}

/** Resolves when requests go to that node. */
const onNode = async (client: Client, nodeId: number): Promise<void> => {
  while (client.node?.nodeId !== nodeId) {
    await new Promise<void>((resolve) => client.on('connect', () => resolve()));
  }
};

/** Handles the first `count` commands with `handle`, the others as usual. */
const firstCommands = (count: number, handle: (frame: Frame, link: FakeLink) => void) => {
  let left = count;
  return (frame: Frame, link: FakeLink): void => {
    if (frame.kind === Kind.command && left-- > 0) handle(frame, link);
    else link.answer(frame);
  };
};

for (const name of ['noLeader', 'busy', 'shuttingDown', 'unknown'] as const) {
  t.test(`a command answered with ${name} is sent again with the same number`, async (t) => {
    const cluster = await FakeCluster.start();
    t.teardown(() => cluster.close());
    const node = cluster.node(1);
    node.onFrame = firstCommands(2, (frame, link) => link.respond(frame.requestId, Status[name]));
    await using client = await open(cluster);
    t.equal(await client.stack('a').push(1), 1);
    const commands = node.seen(Kind.command);
    t.equal(commands.length, 3);
    t.equal(new Set(commands.map(({ session, seq }) => `${session}.${seq}`)).size, 1);
    t.equal(
      new Set(commands.map(({ requestId }) => requestId)).size,
      3,
      'each try has a request id of its own',
    );
    t.equal(cluster.applied.length, 1);
  });
}

for (const [name, code] of [
  ['tooLarge', 'TOO_LARGE'],
  ['malformed', 'MALFORMED'],
  ['diskFull', 'DISK_FULL'],
  ['unauthorized', 'UNAUTHORIZED'],
  ['unsupported', 'UNSUPPORTED'],
] as const) {
  t.test(`a command answered with ${name} fails at once and was not applied`, async (t) => {
    const cluster = await FakeCluster.start();
    t.teardown(() => cluster.close());
    cluster.node(1).onFrame = firstCommands(1, (frame, link) => link.respond(frame.requestId, Status[name]));
    await using client = await open(cluster);
    await t.rejects(client.stack('a').push(1), { code, outcome: 'not_applied' });
    t.equal(await client.stack('a').push(1), 1, 'the next one works');
  });
}

t.test('if the session is full, a command is repeated with a new number until its deadline', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  const node = cluster.node(1);
  node.onFrame = firstCommands(2, (frame, link) => link.respond(frame.requestId, Status.sessionFull));
  await using client = await open(cluster);
  t.equal(await client.stack('a').push(1), 1);
  const commands = node.seen(Kind.command);
  t.strictSame(
    commands.map(({ seq, window }) => [seq, window]),
    [
      [1, 0],
      [2, 0],
      [3, 0],
    ],
    'and tells the cluster that nobody waits for the old one',
  );
  await using clocked = new ClockedClient({ timeoutMs: 100 });
  // Only unordered commands get this status.
  clocked.serveUnrelatedCallers();
  await clocked.stack('a').push(1);
  clocked.requests.refuseWith = Status.sessionFull;
  await rejectsInTime(t, clocked, clocked.stack('a').push(2), 'SESSION_FULL');
});

t.test('after a lost connection, unanswered commands are sent again in order, and run once', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  const node = cluster.node(1);
  // The first connection executes everything, answers nothing, and breaks at the tenth command.
  let silent = 0;
  node.onFrame = (frame, link) => {
    if (frame.kind !== Kind.command || silent >= 10) {
      link.answer(frame);
      return;
    }
    cluster.execute(frame);
    if (++silent === 10) link.drop();
  };
  await using client = await open(cluster);
  const sizes = await Promise.all(Array.from({ length: 50 }, (_, i) => client.stack('a').push(i)));
  t.strictSame(
    sizes,
    Array.from({ length: 50 }, (_, i) => i + 1),
  );
  t.equal(cluster.applied.length, 50);
  t.equal(cluster.sessionsOpened, 1);
  const again = node
    .seen(Kind.command)
    .slice(-50)
    .map(({ seq }) => seq);
  t.strictSame(
    again,
    [...again].sort((a, b) => a - b),
    'sent again in the order of their numbers',
  );
});

t.test('without a session, a command whose answer is lost is not sent again', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  const node = cluster.node(1);
  node.onFrame = firstCommands(1, (frame, link) => {
    cluster.execute(frame);
    link.drop();
  });
  await using client = await open(cluster, { session: false });
  await t.rejects(client.stack('a').push(1), { code: 'CONNECTION_LOST', outcome: 'unknown' });
  t.equal(await client.stack('a').size(), 1);
  t.equal(node.seen(Kind.command).length, 1);
  t.equal(node.seen(Kind.openSession).length, 0);
  node.onFrame = firstCommands(1, (frame, link) => link.respond(frame.requestId, Status.unknown));
  await t.rejects(client.stack('a').push(1), { code: 'OUTCOME_UNKNOWN', outcome: 'unknown' });
  t.equal(node.seen(Kind.command).length, 2);
});

t.test('without a session, a command that was certainly not applied is sent again', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  cluster.node(1).onFrame = firstCommands(3, (frame, link) => link.respond(frame.requestId, Status.noLeader));
  await using client = await open(cluster, { session: false });
  t.equal(await client.stack('a').push(1), 1);
  t.equal(cluster.applied.length, 1);
});

t.test('reads and keyed commands are sent again after a lost connection', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  let drops = 3;
  cluster.node(1).onFrame = (frame, link) => {
    if (drops-- > 0) link.drop();
    else link.answer(frame);
  };
  await using client = await open(cluster, { session: false });
  const [exists, size] = await Promise.all([
    client.stack('a').exists(),
    client.stack('b').push(1, { idempotencyKey: 'k' }),
  ]);
  t.equal(exists, false);
  t.equal(size, 1);
});

t.test('without a leader, the client waits and continues when there is one', async (t) => {
  const cluster = await FakeCluster.start(3);
  t.teardown(() => cluster.close());
  await using client = await open(cluster);
  await client.stack('a').push(1);
  cluster.setLeader(null);
  const pushing = client.stack('a').push(2);
  const follower = cluster.node(client.node!.nodeId);
  const before = follower.seen(Kind.command).length;
  await follower.until(() => follower.seen(Kind.command).length >= before + 2);
  cluster.setLeader(2);
  t.equal(await pushing, 2);
});

t.test('without a leader until the deadline, a command ends with NO_LEADER', async (t) => {
  await using client = new ClockedClient({ timeoutMs: 150 });
  const { cluster } = client.requests;
  cluster.leaderId = null;
  await rejectsInTime(t, client, client.stack('a').push(1), 'NO_LEADER');
  t.equal(cluster.sessionsOpened, 0, 'that was before there was a session');
  cluster.leaderId = 1;
  const pushing = client.stack('a').push(1);
  await client.pass(100);
  t.equal(await pushing, 1);
  cluster.leaderId = null;
  await rejectsInTime(t, client, client.stack('a').push(1), 'NO_LEADER');
  await rejectsInTime(t, client, client.stack('a').top(), 'NO_LEADER');
  t.equal(await client.stack('a').top({ level: 'local' }), 1, 'a local read needs no leader');
});

t.test('when the leader dies, others are tried at once and the new leader is found', async (t) => {
  const cluster = await FakeCluster.start(3);
  t.teardown(() => cluster.close());
  await using client = await open(cluster);
  await client.stack('a').push(0);
  await onNode(client, 1);
  const pushes = Array.from({ length: 100 }, (_, i) => client.stack('a').push(i));
  const lost = new Promise<void>((resolve) => client.on('disconnect', () => resolve()));
  await Promise.all([lost, cluster.node(1).stop()]);
  cluster.setLeader(3);
  await Promise.all(pushes);
  t.equal(await client.stack('a').size(), 101);
  t.equal(cluster.applied.length, 101);
  await onNode(client, 3);
  t.equal(client.leader?.id, 3);
});

t.test('the client leaves a node that freezes', async (t) => {
  const cluster = await FakeCluster.start(2);
  t.teardown(() => cluster.close());
  await using client = await open(cluster, { stallMs: 60 });
  await client.stack('a').push(1);
  await onNode(client, 1);
  cluster.node(1).onFrame = () => {};
  cluster.node(1).onPreamble = () => {};
  const pushing = client.stack('a').push(2);
  await cluster.node(1).until(() => cluster.node(1).seen(Kind.ping).length > 0);
  cluster.leaderId = 2;
  t.equal(await pushing, 2);
  t.equal(client.node?.nodeId, 2);
  t.equal(cluster.applied.length, 2);
});

t.test('the client leaves a node that cannot reach the leader', async (t) => {
  const cluster = await FakeCluster.start(3);
  t.teardown(() => cluster.close());
  cluster.leaderId = 3;
  // Neither has the client: it goes by way of a follower.
  cluster.node(3).onPreamble = () => {};
  await using client = await open(cluster, { addresses: cluster.addresses.slice(0, 2) });
  const first = client.node!.nodeId;
  cluster.node(first).onFrame = (frame, link) => {
    if (frame.kind === Kind.ping || frame.kind === Kind.status) link.answer(frame);
    else link.respond(frame.requestId, Status.noLeader);
  };
  t.equal(await client.stack('a').push(1), 1);
  t.equal(client.node!.nodeId, 3 - first);
});

t.test('the client stays with a slow node that answers pings', async (t) => {
  const cluster = await FakeCluster.start(2);
  t.teardown(() => cluster.close());
  const { addresses } = cluster;
  const open = (_: unknown, address: string): TcpChannel => new TcpChannel(address, null);
  await using client = new ClockedClient({ addresses, stallMs: 40, timeoutMs: PATIENCE_MS }, open);
  await client.stack('a').push(1);
  const node = cluster.node(client.node!.nodeId);
  let held: (() => void) | undefined;
  node.onFrame = (frame, link) => {
    if (frame.kind === Kind.command) held = () => link.answer(frame);
    else link.answer(frame);
  };
  const pushing = client.stack('a').push(2);
  await node.until(() => held !== undefined);
  while (node.seen(Kind.ping).length < 4) await client.pass(10);
  held!();
  t.equal(await pushing, 2);
  t.equal(client.node?.nodeId, node.id);
});

t.test('the client leaves a node that stops', async (t) => {
  const cluster = await FakeCluster.start(2);
  t.teardown(() => cluster.close());
  await using client = await open(cluster, {
    addresses: [cluster.node(1).address, cluster.node(2).address],
    preferLeader: false,
  });
  const first = client.node!.nodeId;
  cluster.node(first).onFrame = (frame, link) => link.respond(frame.requestId, Status.shuttingDown);
  t.equal(await client.stack('a').push(1), 1);
  t.not(client.node!.nodeId, first);
});
