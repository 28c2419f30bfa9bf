import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import path from 'node:path';
import t, { type Test } from '../../support/tap.ts';
import { RaftNode as EngineNode } from '../../../lib/engine.ts';
import { builtInMachine, Client, CordwoodError, RaftNode } from '../../../lib/index.ts';
import type { DiagnosticEvents } from '../../../lib/node/index.ts';
import { startServer } from '../../../lib/server.ts';
import { warning } from '../../../lib/util/finding.ts';
import { systemRuntime } from '../../../lib/util/runtime.ts';
import { freePorts } from '../../support/free-ports.ts';
import { testDir } from '../../support/test-dir.ts';
import { PATIENCE_MS, until } from '../../support/until.ts';

const PATIENT = { timeoutMs: PATIENCE_MS };

function heardOf<Name extends keyof DiagnosticEvents>(t: Test, name: Name): DiagnosticEvents[Name][] {
  const heard: DiagnosticEvents[Name][] = [];
  const take = (message: unknown): void => void heard.push(message as DiagnosticEvents[Name]);
  subscribe(name, take);
  t.teardown(() => unsubscribe(name, take));
  return heard;
}

/** Keeps this thread from its event loop, as a handler that computes does, but leaves the cores to others. */
function blockUntil(isOver: () => boolean): void {
  const never = new Int32Array(new SharedArrayBuffer(4));
  for (const endMs = Date.now() + PATIENCE_MS; !isOver() && Date.now() < endMs;)
    Atomics.wait(never, 0, 0, 100);
}

t.test('a handler that blocks for several election timeouts causes no election', async (t) => {
  const electionTimeoutMs = 2000;
  const directory = testDir(t);
  const cluster = (await freePorts(3)).map((port) => `127.0.0.1:${port}`);
  const start = async (id: number, thread: boolean): Promise<RaftNode> => {
    const dataDir = path.join(directory, String(id));
    const node = await RaftNode.start({ id, cluster, dataDir, electionTimeoutMs, thread });
    t.teardown(() => node.close({ transfer: false }));
    return node;
  };
  const elections = heardOf(t, 'cordwood:node:election');
  const nodes = await Promise.all([1, 2, 3].map((id) => start(id, true)));
  await Promise.all(nodes.map((node) => node.ready(PATIENT)));
  const leader = await until('a leader', () => nodes.find((node) => node.leader?.id === node.id));
  t.ok(elections.length > 0, 'the events of the threads arrive');

  const queue = Client.local(leader, PATIENT).queue('reports');
  const id = await queue.push('yearly', { keepResultMs: PATIENCE_MS });
  let runs = 0;
  const working = queue.work(() => {
    runs++;
    elections.length = 0;
    const endMs = Date.now() + 3 * electionTimeoutMs;
    blockUntil(() => Date.now() > endMs);
    return 'done';
  });
  t.equal(await queue.result(id, PATIENT), 'done');
  t.equal(runs, 1);
  await Promise.all(nodes.map((node) => node.isCaughtUp()));
  // A leader whose disk is slow hands over, without a pre-vote.
  t.strictSame(
    elections.filter(({ preVote }) => preVote),
    [],
  );

  await leader.close();
  await working;
  const sharing = await start(leader.id, false);
  await sharing.ready(PATIENT);
  const other = nodes.find((node) => node !== leader)!;
  await Client.local(other, PATIENT).admin.transferLeadershipTo(sharing.id, PATIENT);
  const hasTakenOver = (): boolean => ![null, sharing.id].includes(other.status().leader);
  blockUntil(hasTakenOver);
  t.ok(hasTakenOver(), 'without the option, it does');
});

t.test('a node in a thread does what any node does', async (t) => {
  const lines: string[] = [];
  const log = (_: object, message: string): void => void lines.push(message);
  const logger = { debug: log, info: log, warn: log, error: log };
  const options = { autopilot: true, voters: 1, dataDir: testDir(t), thread: true } as const;
  const node = await RaftNode.start({ ...options, logger, maxUncommittedBytes: 1 << 16 });
  t.teardown(() => node.close());
  await node.ready(PATIENT);
  const client = Client.local(node, PATIENT);

  await t.test('it describes itself', async (t) => {
    t.ok(node instanceof RaftNode);
    t.match(node, { id: 1, clusterId: node.status().clusterId, leader: { id: 1 }, saturated: false });
    t.equal(node.metrics().status.role, 'leader');
    t.equal(node.members().members.length, 1);
    t.ok(lines.includes('leader'));
    const hasFinding = (): boolean => node.explain().findings.some(({ message }) => message === 'mine');
    const remove = node.addFindings(() => [warning('node', 'SETUP', 'mine')]);
    t.ok(hasFinding());
    remove();
    t.notOk(hasFinding());
  });

  await t.test('errors and signals cross', async (t) => {
    const error: unknown = await node.ready({ timeoutMs: -1 }).catch((thrown: unknown) => thrown);
    t.ok(CordwoodError.is(error) && error instanceof TypeError && error.code === 'BAD_OPTION');
    const stop = new AbortController();
    const cluster = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
    const alone = { autopilot: true, cluster, dataDir: testDir(t), thread: true } as const;
    const starting = RaftNode.start({ ...alone, joinSignal: stop.signal });
    stop.abort();
    await t.rejects(starting, { code: 'ABORTED' });
    t.throws(() => node.onRoom(() => undefined), { code: 'UNSUPPORTED' });
  });

  await t.test('namespaces, and more bytes than the node takes at a time', async (t) => {
    await Client.local(node, { ...PATIENT, namespace: 'shop' })
      .counter('visits')
      .add(5);
    t.equal(await client.counter('visits').add(), 1);
    const sizes = await Promise.all(
      Array.from({ length: 40 }, () => client.stack('s').push(Buffer.alloc(100_000))),
    );
    t.strictSame(
      sizes,
      sizes.map((_, i) => i + 1),
    );
  });

  await t.test('backups', async (t) => {
    const stop = new AbortController();
    const aborted = await node.backup({ ...PATIENT, signal: stop.signal });
    stop.abort();
    await t.rejects(aborted[Symbol.asyncIterator]().next(), { code: 'ABORTED' });
    let bytes = 0;
    for await (const piece of await node.backup(PATIENT)) bytes += piece.length;
    t.ok(bytes > 4_000_000);
  });

  await t.test('its server answers while the program is blocked', async (t) => {
    await using server = await startServer({ node, listen: { port: 0 }, logger });
    await using remote = await Client.connect({ addresses: [server.address], ...PATIENT });
    t.equal(server.connections.binary, 1);
    await remote.counter('remote').add();
    const { appliedIndex } = node.status();
    const added = remote.counter('remote').add();
    await new Promise(setImmediate);
    blockUntil(() => node.status().appliedIndex > appliedIndex);
    t.ok(node.status().appliedIndex > appliedIndex);
    t.equal(await added, 2);
    await t.rejects(startServer({ node, listen: { port: server.port } }), { code: 'ADDRESS_IN_USE' });
  });

  await t.test('it lets workers finish before it closes, and then ends its clients', async (t) => {
    const queue = client.queue('mails');
    await queue.push('hello');
    let finish: (() => void) | undefined;
    const working = queue.work(() => new Promise<void>((resolve) => (finish = resolve)));
    await until('the job', () => finish);
    const closing = node.close();
    t.ok(await node.isCaughtUp().then(() => node.leader));
    finish!();
    await Promise.all([closing, working, node.close(), node.resign()]);
    await t.rejects(client.counter('visits').add(), { code: 'CLOSED' });
    await t.rejects(node.ready(), { code: 'SHUTTING_DOWN' });
    t.strictSame(
      [node.leader, node.failure, node.status().id, await node.isCaughtUp()],
      [null, null, 1, false],
    );

    await using again = await RaftNode.start({ ...options, thread: false });
    t.match(await Client.local(again, PATIENT).queue('mails').status(), { waiting: 0, taken: 0 });
  });
});

t.test('what cannot move to a thread is refused', async (t) => {
  const options = { id: 1, cluster: ['127.0.0.1:0'], dataDir: testDir(t), thread: true };
  const refusals: [object, RegExp][] = [
    [{ machine: builtInMachine() }, /^machine cannot be used with thread: true/],
    [{ runtime: systemRuntime }, /^runtime cannot/],
    [{ backupTo: { store: {} } }, /^backupTo.store cannot/],
    [{ logger: console.log }, /^logger must be a logger/],
    [{ thread: 'true' }, /^thread must be/],
  ];
  for (const [wrong, message] of refusals)
    await t.rejects(RaftNode.start({ ...options, ...wrong }), { code: 'BAD_OPTION', message });
  await t.rejects(EngineNode.start({ ...options, machine: builtInMachine() }), /RaftNode of 'cordwood'/);
});
