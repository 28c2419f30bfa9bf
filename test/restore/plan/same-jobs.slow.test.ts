// @shares-process
// Undo and restore recover the same jobs, or say beforehand that they cannot.
import { writeFileSync } from 'node:fs';
import t from '../../support/tap.ts';
import { Queues } from '../../../lib/data/queues/operations.ts';
import type { Client } from '../../../lib/index.ts';
import { tryOn } from '../../../lib/operations/data-copy.ts';
import { startServer } from '../../../lib/server.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { storeName, upkeepName } from '../../../lib/extensions/workflows/layout.ts';
import { until } from '../../support/until.ts';
import { mistakes } from '../support/mistakes.ts';
import { digestOf, newToken } from '../../../lib/server/access/identities.ts';

const { clientOf, cordwood, deletions, kept, node, restore, undo, url } = await mistakes(t);

type Notice = Readonly<Record<'id' | 'token', number>>;
const claim = async (client: Client, count: number): Promise<Notice[]> =>
  (await tryOn(client, Queues.takeFailed, { name: 'pay', count, ofFailed: true, leaseMs: 600_000 }))![
    'jobs'
  ] as Notice[];
const confirm = (client: Client, { id, token }: Notice): Promise<unknown> =>
  tryOn(client, Queues.ackFailed, { name: 'pay', values: encodeValue([id, token]), ofFailed: true });

for (const mistake of ['discard', 'drop', 'namespace', 'restore'])
  await t.test(`only unreported failures are reported afterwards: ${mistake}`, async (t) => {
    const client = clientOf(mistake);
    const queue = client.queue('pay');
    const ids = await queue.pushMany(['reported', 'late', 'unconfirmed', 'unseen'], {
      maxTries: 2,
      backoffMs: 0,
    });
    for (let i = 0; i < 8; i++) await (await queue.take())!.fail(`no ${i}`);
    const [reported, late] = await claim(client, 3);
    await confirm(client, reported!);
    const details = (): Promise<unknown[]> =>
      Promise.all(ids.map(async (id) => ({ ...(await queue.inspect(id)), pushedMs: 0 })));
    const before = await details();
    if (mistake === 'namespace') await cordwood('namespace', 'drop', mistake);
    else await (mistake === 'discard' ? queue.discard() : queue.drop());
    await confirm(client, late!);
    const entry = (await deletions(mistake === 'namespace' ? 'default' : mistake)).at(-1)!;
    const warning = /1 job of the queue pay had an unconfirmed call of onFailed/;
    if (mistake === 'restore')
      t.match(await restore(parseInt(entry) - 1, mistake, '--queue', 'pay'), { code: 0, stderr: warning });
    else {
      t.match(await undo(entry, '--dry-run'), { warnings: [warning] });
      await undo(entry);
    }
    t.strictSame(await details(), before);
    t.strictSame(
      (await claim(client, 9)).map(({ id }) => id),
      ids.slice(2),
    );
  });

for (const mistake of ['run', 'namespace'])
  await t.test(`the failure of a run is not reported again after its ${mistake} is restored`, async (t) => {
    const namespace = `failed-${mistake}`;
    const client = clientOf(namespace);
    const workflow = client.workflow('order', (run) =>
      run.step('pay', () => Promise.reject(new Error('declined')), { maxTries: 1 }),
    );
    const reported: string[] = [];
    const workUntilIdle = async (failedJobs: number): Promise<void> => {
      const stop = new AbortController();
      const working = workflow.work({
        signal: stop.signal,
        onError: () => undefined,
        onFailed: ({ id }) => reported.push(id),
      });
      await until('the failed job, and its report', async () => {
        if ((await client.queue(storeName('order')).status())?.failed !== failedJobs) return false;
        const { taken, waiting } = (await client.queue(upkeepName('order')).status())!;
        return taken + waiting === 0;
      }).finally(() => stop.abort());
      await working;
    };
    await workflow.start(null, { id: 'a' });
    await workUntilIdle(1);
    await (mistake === 'run' ? workflow.delete('a') : cordwood('namespace', 'drop', namespace));
    await undo((await deletions(mistake === 'run' ? namespace : 'default')).at(-1)!);
    // Undoing the deletion of a single run does not restore its failed job.
    await workUntilIdle(mistake === 'run' ? 0 : 1);
    t.match(await workflow.get('a'), { state: 'failed' });
    t.strictSame(reported, ['a']);
  });

await t.test('a stored result keeps its ID, and the restore says so', async (t) => {
  const queue = clientOf('result').queue('pay');
  const id = await queue.push(1, { keepResultMs: 600_000 });
  const to = node.status().commitIndex;
  await (await queue.take())!.ack();
  await deletions('result');
  t.match(await restore(to, 'result', '--queue', 'pay', '--repeat-jobs'), {
    code: 0,
    stderr: /1 job .* new ids/,
  });
  t.equal((await queue.take())!.id, id + 1);
});

for (const kinds of [['counters'], ['counters', 'maps']])
  await t.test(`a token for one queue and the restore's ${kinds.join(' and ')}`, async (t) => {
    const namespace = kinds.join('-');
    const [auth, tokenFile, { token }] = [`${url}-${namespace}.json`, `${url}-token`, newToken('ops')];
    const only = [
      { kind: 'queues', name: 'pay' },
      ...kinds.map((kind) => ({ kind, prefix: 'cordwood:restore:' })),
    ];
    const users = { ops: { tokens: [digestOf(token)], rights: ['read', 'write'], namespace, only } };
    writeFileSync(auth, JSON.stringify({ users }), { mode: 0o600 });
    writeFileSync(tokenFile, token, { mode: 0o600 });
    const { address } = kept(await startServer({ node, listen: { port: 0 }, auth }));
    const queue = clientOf(namespace).queue('pay');
    const ids = await queue.pushMany([1, 2, 3]);
    const to = node.status().commitIndex;
    await deletions(namespace);
    await (await queue.take())!.ack();
    await queue.drop();
    const result = await restore(
      to,
      namespace,
      '--queue',
      'pay',
      '--paused',
      '--addr',
      address,
      '--token-file',
      tokenFile,
    );
    t.match(result, {
      code: 0,
      stderr: kinds.includes('maps')
        ? /^cordwood: plan: .*\n$/
        : /^.*is not recorded.*\ncordwood: plan: .*\n$/,
    });
    const resume = /cordwood (queue resume .*)/.exec(result.stdout)![1]!;
    t.equal(resume, `queue resume pay --namespace ${namespace} --addr ${address} --token-file ${tokenFile}`);
    t.match(await cordwood(...resume.split(' ')), { code: 0 });
    t.strictSame(
      (await queue.takeMany(9)).map(({ id }) => id),
      ids.slice(1),
    );
  });
