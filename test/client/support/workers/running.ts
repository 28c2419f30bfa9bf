// How handlers are started, and what that costs.
import { AsyncLocalStorage } from 'node:async_hooks';
import { performance } from 'node:perf_hooks';
import type { Test } from 'tap';
import { builtInMachine } from '../../../../lib/built-in/machine.ts';
import { Client, type RaftNode } from '../../../../lib/index.ts';
import { shareOneNode } from '../../../data/namespaces/support/tenants.ts';
import { NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { startOneNode } from '../../../support/cluster/one-node.ts';
import { expectWarnings } from '../../../support/expect-warnings.ts';
import { until } from '../../../support/until.ts';
import {
  type Behaviours,
  type Handler,
  ignore,
  isDone,
  numbers,
  QUEUE,
  type SharedOptions,
  type WorkerKind,
} from './kinds.ts';

interface Started {
  readonly node: RaftNode;
  readonly client: Client;
  /** Works on `q` until the end of the test. */
  readonly work: (handler: Handler, options?: SharedOptions) => void;
  /** Adds values to `q`, and waits until they are done. */
  readonly handled: (values: readonly unknown[]) => Promise<void>;
}

async function start(t: Test, kind: WorkerKind): Promise<Started> {
  const node = await startOneNode(t);
  const client = Client.local(node, { timeoutMs: 30_000 });
  let count = 0;
  return {
    node,
    client,
    // The close of the node ends the worker.
    work: (handler, options) => void kind.work(client, 'q', handler, options),
    async handled(values) {
      await kind.add(client, 'q', values);
      count += values.length;
      await until('all values are done', () => isDone(kind, client, 'q', count));
    },
  };
}

const computes =
  (awaitsFirst: boolean): Behaviours[string] =>
  async (t, kind) => {
    const { client, work } = await start(t, kind);
    // No job may use up its time limit while the others compute.
    await kind.add(client, 'q', numbers(30), { maxTries: 1, timeLimitMs: 600 });
    let [inTurn, most] = [0, 0];
    const handler = async (): Promise<void> => {
      if (awaitsFirst) await Promise.resolve();
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 25);
      if ((most = Math.max(most, ++inTurn)) > 0) setImmediate(() => (inTurn = 0));
    };
    work(handler, { concurrency: 30 });
    await until('all values are done', () => isDone(kind, client, 'q', 30));
    t.ok(most <= 2, `${most} in one turn`);
  };

export const RUNNING: Behaviours = {
  'handlers that compute have their own turns': computes(false),
  'handlers that compute after an await have their own turns': computes(true),

  async 'each handler begins with a clean async context'(t, kind) {
    const { work, handled } = await start(t, kind);
    const storage = new AsyncLocalStorage<string>();
    const seen: string[] = [];
    const handler = (): void => {
      seen.push(storage.getStore() ?? 'clean');
      storage.enterWith('handler');
    };
    storage.run('request', () => work(handler));
    await handled([1]);
    await handled([2]);
    t.strictSame(seen, ['clean', 'clean']);
    storage.disable();
  },

  async 'a thousand values start in their order, over more than one turn of the event loop'(t, kind) {
    const { work, handled } = await start(t, kind);
    const started: unknown[] = [];
    let inFirstTurn = 0;
    const handler: Handler = (value) => {
      if (value === 'first') return;
      if (started.push(value) === 1) setImmediate(() => (inFirstTurn = started.length));
    };
    work(handler, { concurrency: 1000 });
    // Only after a job does a queue's worker know that it can take many at once.
    await handled(['first']);
    await handled(numbers(1000));
    t.strictSame(started, numbers(1000));
    t.ok(inFirstTurn < 1000, `${inFirstTurn} in the first turn`);
  },

  async 'large values fill all slots, although one answer holds only a few'(t, kind) {
    const { work, handled } = await start(t, kind);
    let running = 0;
    work((value) => value === 0 || (running++, until('all to run', () => running === 12)), {
      concurrency: 12,
    });
    await handled([0]);
    await handled(numbers(12).map(() => Buffer.alloc(200_000)));
    t.equal(running, 12);
  },

  async 'an outcome shares its entry with the next take, and so do free slots'(t, kind) {
    const { node, client } = await start(t, kind);
    await client.stack('session').push(0);
    // On a busy machine, these handlers would seem to compute, and be spread over several turns. The node needs its clock.
    // In the bundled tests, a frame has no file name of its own.
    const now = performance.now.bind(performance);
    const callerOf = ({ stack }: Error): string => stack!.split('\n')[2]!;
    performance.now = () => {
      const here = new Error('now');
      return /start-queue|StartQueue|#startUpTo|#endRound/.test(callerOf(here)) ? 0 : now();
    };
    t.teardown(() => void Reflect.deleteProperty(performance, 'now'));
    for (const concurrency of [1, 20]) {
      // A stack's worker also needs a lock. Its slots fill gradually, and can fall into groups with entries of their own.
      const mostEntries = kind === QUEUE ? 23 : 22 + 4 * concurrency;
      const name = `busy ${concurrency}`;
      await kind.add(client, name, numbers(20 * concurrency));
      const before = node.status().commitIndex;
      const tokens: unknown[] = [];
      const stop = new AbortController();
      const handler: Handler = (_, job) => tokens.push(job.token) === 20 * concurrency && stop.abort();
      await kind.work(client, name, handler, { concurrency, signal: stop.signal });
      t.ok(
        node.status().commitIndex - before <= mostEntries,
        `${node.status().commitIndex - before} entries`,
      );
      if (kind === QUEUE) t.ok(new Set(tokens).size <= concurrency + 20, `${new Set(tokens).size} takes`);
      t.ok(await isDone(kind, client, name, 20 * concurrency));
    }
  },

  async 'a drain does not wait for an idle worker'(t, kind) {
    const { client, work, handled } = await start(t, kind);
    work(ignore, { concurrency: 10 });
    await handled([0]);
    await t.resolves(client.drain());
  },

  async 'a wait for a value is told why there is no leader'(t, kind) {
    const cluster = await NodeCluster.start(t, 3, {
      disk: 'files',
      stopped: [2, 3],
      machine: builtInMachine(),
    });
    await using node = cluster.node(1);
    await t.rejects(kind.take(Client.local(node, { timeoutMs: 100 }), 'mail', 1), {
      code: 'NO_LEADER',
      outcome: 'not_applied',
      message: /of 3 voters 2 are needed, and this node reaches 1/,
    });
  },

  async 'values run once when a rate holds up requests for longer than a lease'(t, kind) {
    expectWarnings(t, 'CORDWOOD_WORKER_LEASE_LOST');
    const shared = await shareOneNode(t);
    const operator = await (await shared.user('operator')).connect();
    const app = await (await shared.user('hurried', { requestsPerSecond: 50 })).connect({ timeoutMs: 5000 });
    await Promise.all([
      kind.add(operator, 'busy', ['a', 'b']),
      kind.add(operator, 'new', ['c']),
      operator.stack('backlog').create(),
    ]);
    const runs: unknown[] = [];
    const errors: unknown[] = [];
    const options = { leaseMs: 5000, onError: (error: unknown) => errors.push(error) };
    let pushes: Promise<unknown> | undefined;
    const handler: Handler = (value) => {
      if (runs.push(value) > 1) return;
      pushes = Promise.all(numbers(5000).map((n) => app.stack('backlog').push(n)));
      void kind.work(app, 'new', handler, options);
    };
    void kind.work(app, 'busy', handler, options);
    await until('the lease has passed', async () => (await operator.stack('backlog').size()) > 350);
    shared.file.users['hurried']!.requestsPerSecond = 1_000_000;
    await shared.reload();
    await until(
      'all values are done',
      async () => (await isDone(kind, operator, 'busy', 2)) && isDone(kind, operator, 'new', 1),
    );
    t.strictSame([runs.sort(), errors], [['a', 'b', 'c'], []]);
    await pushes;
    await app.close();
  },
};
