import { AsyncLocalStorage } from 'node:async_hooks';
import t from '../support/tap.ts';
import { Client, RaftNode } from '../../lib/index.ts';
import { startServer } from '../../lib/server.ts';
import { AuthFile } from '../server/access/support/auth-file.ts';
import { testDir } from '../support/test-dir.ts';
import { until } from '../support/until.ts';
import { startOnFiles } from '../support/cluster/one-node.ts';

const tenant = new AsyncLocalStorage<string>();
const asOther = <T>(run: () => T): T => tenant.run('other', run);
const ignore = (): void => undefined;
const fail = (): never => {
  throw new Error('no luck');
};

/** Registers `callback`, and returns what makes it run if that takes more. */
type Register = (callback: () => unknown) => unknown;

t.test('each kind of callback runs in the context of its registration, or in none', async (t) => {
  const lines = new Set<string | undefined>();
  const log = (): void => void lines.add(tenant.getStore());
  const logger = { debug: log, info: log, warn: log, error: log };
  const options = { id: 1, cluster: ['127.0.0.1:0'], dataDir: testDir(t), logger };
  const node = await tenant.run('start', () => RaftNode.start(options));
  const leaders: unknown[] = [];
  tenant.run('own', () => node.onLeader(() => void leaders.push(tenant.getStore())));
  t.teardown(() => node.close());
  await node.ready();
  const server = await tenant.run('start', () => startServer({ node, logger, listen: { port: 0 } }));
  const client = await asOther(() => Client.connect({ addresses: [server.address] }));
  t.teardown(() => client.close());
  const stop = new AbortController();
  const { signal } = stop;
  const subscribing =
    (durable: boolean): Register =>
    async (callback) => {
      const topic = client.topic(`news-${durable}`, { durable });
      await asOther(() => topic.subscribe(ignore));
      await topic.subscribe(callback);
      await asOther(() => topic.publish(1));
    };
  const working = (name: string, handler: () => unknown, more: object = {}): Promise<unknown> => {
    const queue = client.queue(name);
    void queue.work(handler, { signal, onError: ignore, ...more });
    return asOther(() => queue.push(1, { maxTries: 1 }));
  };
  const running = (name: string, code: () => unknown, more: object = {}): Promise<unknown> => {
    const workflow = client.workflow(name, code);
    void workflow.work({ signal, onError: ignore, ...more });
    return asOther(() => workflow.start(null));
  };
  const closing = async (listen: (local: Client) => unknown): Promise<void> => {
    const local = asOther(() => Client.local(node));
    listen(local);
    await asOther(() =>
      local
        .stack('pile')
        .push(1)
        .then(() => local.close()),
    );
  };

  const inOwn: Record<string, Register> = {
    'durable topic': subscribing(true),
    'direct topic': subscribing(false),
    'client.on': (callback) => closing((local) => local.on('connect', callback)),
    'client.once': (callback) => closing((local) => local.once('connect', callback)),
    token: async (callback) => {
      const file = new AuthFile(t);
      const token = file.add('ann', ['read', 'write']);
      file.write();
      const guarded = await startServer({ node, auth: file.path, listen: { port: 0 } });
      await (
        await Client.connect({
          addresses: [guarded.address],
          token: () => (callback() as string | undefined) ?? token,
        })
      ).close();
      await guarded.close();
    },
    whileLeader: (callback) => node.whileLeader(callback),
    'onError of whileLeader': (onError) => node.whileLeader(fail, { onError }),
    addFindings: (callback) => {
      const remove = node.addFindings(() => (callback() as [] | undefined) ?? []);
      asOther(() => node.explain());
      remove();
    },
    'onError of a queue': (onError) => working('errors', fail, { onError }),
    'onError of a workflow': (onError) => running('errors', fail, { onError }),
    onProgress: async (onProgress) => {
      const queue = client.queue('progress');
      let isSeen = false;
      const handler = async (job: { progress(value: unknown): Promise<unknown> }): Promise<void> => {
        await job.progress(1);
        await until('the progress', () => isSeen);
      };
      void asOther(() => queue.work(handler, { signal }));
      await queue.run(1, { onProgress: () => void (isSeen = onProgress() === undefined) });
    },
    'the loader of a cache': (callback) =>
      client.cache('cache', { ttlMs: 60_000 }).fetch('key', () => callback() ?? 1),
    'each attempt of a transaction': async (callback) => {
      let attempts = 0;
      await client.transaction(async (tx) => {
        await tx.map('contended').get('key');
        if (++attempts === 1)
          await asOther(() => client.map('contended').put('key', 1, { independent: true }));
        else callback();
        tx.map('contended').put('key', 2);
      });
    },
    'the holder of a lock': async (callback) => {
      const held = await asOther(() => client.lock('lock').acquire());
      await Promise.all([client.lock('lock').run(callback), asOther(() => held.release())]);
    },
  };
  const inNone: Record<string, Register> = {
    'the handler of a job': (handler) => working('jobs', handler),
    'onFailed of a queue': (onFailed) => working('failures', fail, { onFailed }),
    'a workflow': (code) => running('runs', code),
    'a cron job': (work) => client.cron('* * * * * *', { name: 'cron', signal }, work),
  };
  for (const [table, expected] of [
    [inOwn, 'own'],
    [inNone, undefined],
  ] as const)
    for (const [kind, register] of Object.entries(table)) {
      const seen = new Set<string | undefined>();
      await tenant.run('own', () => register(() => void seen.add(tenant.getStore())));
      await until(kind, () => seen.size > 0);
      t.strictSame([...seen], [expected], kind);
    }

  stop.abort();
  await asOther(async () => {
    await client.close();
    await server.close();
    await node.close();
  });
  t.strictSame(new Set(leaders), new Set(['own']), 'onLeader');
  t.strictSame([...lines], ['start'], 'loggers');
});

t.test('a listener that is added twice is still called once', async (t) => {
  const node = await startOnFiles(t);
  await using client = Client.local(node);
  let calls = 0;
  const listener = (): void => void (calls += 1);
  for (let i = 0; i < 2; i++) client.on('connect', listener);
  await client.stack('pile').push(1);
  t.equal(calls, 1);
});
