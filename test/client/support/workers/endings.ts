// Stops, closes and exits.
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { builtInMachine } from '../../../../lib/built-in/machine.ts';
import { Client, RaftNode } from '../../../../lib/index.ts';
import { startTestNode } from '../../../../lib/testing/test-node.ts';
import { simulated } from '../../../data/queues/support/simulated.ts';
import { serveOneNode } from '../../../server/support/serve-one-node.ts';
import { NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { startOneNode } from '../../../support/cluster/one-node.ts';
import { modulePath } from '../../../support/module-path.ts';
import { PATIENCE_MS, until } from '../../../support/until.ts';
import { checkCollected, ENDINGS } from './collected.ts';
import { type Behaviours, type Handler, ignore, isDone, never, ONCE, QUEUE } from './kinds.ts';

type Row = Behaviours[string];

const HOUR_MS = 3_600_000;

/** Resolves to what the program has written to stderr. */
function run(file: string, ...args: string[]): Promise<string> {
  const program = modulePath(`test/client/support/workers/${file}.ts`);
  return new Promise((resolve) => {
    execFile(process.execPath, [program, ...args], (_error, _out, said) => resolve(said));
  });
}

const closes =
  (closed: 'client' | 'node'): Row =>
  async (t, kind) => {
    const cluster = await NodeCluster.start(t, 3, { machineOf: () => builtInMachine() });
    const leader = await cluster.leader();
    const follower = cluster.nodes.find((one) => one !== leader)!;
    const own = Client.local(follower, { timeoutMs: 30_000 });
    const client = Client.local(leader, { timeoutMs: 30_000 });
    await kind.add(client, 'q', ['finishes', 'throws', 'returns', 'hangs', 'fifth'], ONCE);
    let running = 0;
    let finish = ignore;
    const handler: Handler = async (value, context) => {
      running++;
      if (value === 'finishes') return new Promise<void>((resolve) => (finish = resolve));
      await (value === 'hangs' ? never() : once(context.signal, 'abort'));
      if (value === 'throws') context.signal.throwIfAborted();
    };
    const errors: unknown[] = [];
    const options = { closeGraceMs: 50, leaseMs: 600_000 };
    void kind.work(own, 'q', handler, { ...options, concurrency: 4, onError: (error) => errors.push(error) });
    await until('four values', () => running === 4);
    const consumed = kind === QUEUE ? (await own.queue('q').consume(options).next()).value! : null;
    const idle = kind.work(own, 'other', handler);
    const closing = (closed === 'node' ? follower : own).close();
    finish();
    await Promise.all([closing, idle]);
    await until('the values to be back', async () => (await kind.backlog(client, 'q')).taken === 0);
    const { waiting, failed } = await kind.backlog(client, 'q');
    t.strictSame([waiting.sort(), failed, errors], [['fifth', 'hangs', 'returns', 'throws'], [], []]);
    if (consumed === null) return;
    t.match(consumed.signal.reason, { code: 'CLOSED' });
    const left: unknown[] = [];
    for await (const { value, tries } of client.queue('q').list('waiting'))
      left.push(`${String(value)} ${tries}`);
    t.strictSame(left, ['throws 0', 'returns 0', 'hangs 0', 'fifth 0']);
  };

const exitsWithNode =
  (...roles: string[]): Row =>
  async (t, kind) => {
    const dataDir = await mkdtemp(join(tmpdir(), 'cordwood-exit-'));
    const voters = roles.length === 1 ? 1 : 3;
    const start = (): Promise<RaftNode> => RaftNode.start({ autopilot: true, voters, dataDir });
    const nodes = await Promise.all(Array.from({ length: voters }, start));
    t.teardown(async () => {
      await Promise.all(nodes.map((one) => one.close()));
      await rm(dataDir, { recursive: true });
    });
    await Promise.all(nodes.map((one) => one.ready()));
    await nodes.pop()!.close();
    for (const role of roles.flatMap((one) => [one, `${one} with a thread`])) {
      // A single node has only one place, which the program needs.
      if (voters === 1) await nodes.pop()?.close();
      const said = await run('exiting-worker-replica', kind.name, role, dataDir);
      const own = Client.local((nodes[0] ??= await start()), { timeoutMs: PATIENCE_MS });
      await own.whenWritable();
      await t.resolves(
        until(`the outcome of a program that said "${said}"`, () => isDone(kind, own, role, 1)),
        role,
      );
    }
  };

export const ENDS: Behaviours = {
  'when the client closes, values are finished or given back': closes('client'),
  'when the node closes, values are finished or given back': closes('node'),

  async 'a handler has a grace period after its signal'(t, kind) {
    await simulated(async (client, app) => {
      const ids = await kind.add(client, 'q', ['saves', 'hangs']);
      if (kind === QUEUE) ids.push(await client.queue('q').push('hangs', { maxRuns: 1 }));
      const handler: Handler = async (value, context) => {
        if (value === 'hangs') await never();
        await once(context.signal, 'abort');
        await sleep(2700);
        await app.map('positions').put('import', 7);
      };
      void kind.work(app, 'q', handler, { concurrency: 3 });
      await sleep(500);
      await app.close();
      t.equal(await client.map('positions').get('import'), 7);
      t.hasStrict(await kind.backlog(client, 'q'), { waiting: ['saves', 'hangs'], taken: 0 });
      if (kind !== QUEUE) return;
      const givenBack = {
        state: 'waiting',
        tries: 0,
        attempts: [{ outcome: 'givenBack', reason: /worker was closed/ }],
      };
      t.match(
        await Promise.all(ids.map((id) => client.queue('q').inspect(id))),
        [givenBack, givenBack, { state: 'failed', reason: /maxRuns.*worker was closed/ }],
        'every run that is broken off is recorded',
      );
    });
  },

  async 'a handler that has passed its signal on is done if it finishes early in the grace period'(t, kind) {
    const node = await startOneNode(t);
    await using client = Client.local(node);
    const own = Client.local(node);
    await kind.add(client, 'q', ['mail'], ONCE);
    let closed: Promise<void> | undefined;
    const handler: Handler = async (_, { signal }) => {
      closed = own.close();
      await client.stack('q').exists({ signal });
    };
    await kind.work(own, 'q', handler, { closeGraceMs: HOUR_MS });
    await closed;
    t.ok(await isDone(kind, client, 'q', 1));
  },

  async 'another client that the program has closed fails the value'(t, kind) {
    await simulated(async (client, app) => {
      await app.close();
      const [id] = await kind.add(client, 'q', [0], ONCE);
      const handler: Handler = (_, job) => {
        // Progress that nobody awaits does no harm.
        if (kind === QUEUE) void sleep(500).then(() => void job.progress!('too late'));
        return app.counter('c').add(1);
      };
      void kind.work(client, 'q', handler, { onError: ignore });
      await sleep(2000);
      t.strictSame(await kind.backlog(client, 'q'), { waiting: [], taken: 0, failed: [0] });
      if (kind === QUEUE)
        t.match(await client.queue('q').inspect(id!), {
          state: 'failed',
          attempts: { length: 1 },
          reason: /closed/,
        });
    });
  },

  async 'values that have not started when the client closes are given back'(t, kind) {
    const node = await startOneNode(t);
    await using client = Client.local(node, { timeoutMs: 30_000 });
    const own = Client.local(node);
    let started = 0;
    let closed: Promise<void> | undefined;
    const handler: Handler = (value) => {
      if (value !== 'first' && ++started === 1) closed = own.close();
    };
    const ended = kind.work(own, 'q', handler, { concurrency: 1000 });
    await kind.add(client, 'q', ['first']);
    await until('the first value', () => isDone(kind, client, 'q', 1));
    await kind.add(client, 'q', new Array<number>(1000).fill(0));
    await ended;
    await closed;
    t.ok(started < 1000);
    const { waiting, taken } = await kind.backlog(client, 'q');
    t.strictSame([waiting.length, taken], [1000 - started, 0]);
  },

  async 'a worker that begins while its node closes takes no value'(t, kind) {
    await using own = await startTestNode();
    await kind.add(own.client, 'q', [0]);
    const closed = own.node.close();
    await t.resolves(kind.work(own.client, 'q', () => t.fail('the handler has run')));
    await closed;
  },

  async 'replicas that stop together let a stopped worker finish its value'(t, kind) {
    await simulated(async (client, _app, deployment) => {
      const [last, ...others] = deployment.nodes;
      await kind.add(client, 'q', [0]);
      const stop = new AbortController();
      const working = deployment.inNode(last!, (raft) =>
        kind.work(Client.local(raft), 'q', () => (stop.abort(), sleep(5000)), { signal: stop.signal }),
      );
      await deployment.sleep(500);
      await Promise.all([working, ...others.map((node) => deployment.stop(node))]);
      for (const node of others) deployment.start(node);
      await deployment.ready();
      t.ok(await deployment.administer((other) => isDone(kind, other, 'q', 1)));
    });
  },

  async 'an onError that throws ends the worker, after its other values'(t, kind) {
    await using client = Client.local(await startOneNode(t), { timeoutMs: 30_000 });
    // A stack's worker begins with one value.
    await kind.add(client, 'q', kind === QUEUE ? ['throws', 'slow'] : ['slow', 'throws'], ONCE);
    const handler: Handler = async (value) => {
      if (value === 'throws') throw new Error('of the handler');
      await until('the failure', async () => (await kind.backlog(client, 'q')).failed.length === 1);
    };
    const onError = (): never => {
      throw new Error('fatal');
    };
    await t.rejects(kind.work(client, 'q', handler, { concurrency: 5, onError }), { message: 'fatal' });
    t.strictSame(await kind.backlog(client, 'q'), { waiting: [], taken: 0, failed: ['throws'] });
  },

  async 'a worker whose onError throws does not keep its value'(t, kind) {
    await using client = Client.local(await startOneNode(t), { timeoutMs: 30_000 });
    const [id] = await kind.add(client, 'q', [1], ONCE);
    const onError = (error: unknown): never => {
      throw error;
    };
    await t.rejects(
      kind.work(client, 'q', () => Promise.reject(new Error('broken')), { onError }),
      /broken/,
    );
    t.strictSame(await kind.backlog(client, 'q'), { waiting: [], taken: 0, failed: [1] });
    if (kind === QUEUE) t.match(await client.queue('q').job(id!), { state: 'failed', reason: 'broken' });
  },

  ...Object.fromEntries(
    ENDINGS.map((ending): [string, Row] => [
      `a worker is garbage collected after ${ending}`,
      (t, kind) =>
        checkCollected(t, (client, handler, signal) => kind.work(client, 'q', handler, { signal }), ending),
    ]),
  ),

  async 'the outcomes of finished values leave with an exiting process'(t, kind) {
    const { node, server } = await serveOneNode(t);
    await using client = Client.local(node, { timeoutMs: PATIENCE_MS });
    await kind.add(client, 'q', [1, 2, 'last']);
    t.equal(await run('exiting-worker', kind.name, 'q', server.address), '');
    await until('the outcomes', () => isDone(kind, client, 'q', 3));
  },
  'they also leave a process with the only node': exitsWithNode('alone'),
  'they also leave a process with a follower or a leader': exitsWithNode('follower', 'leader'),
};
