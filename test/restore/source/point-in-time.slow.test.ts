// A shop makes a mistake, and takes it back: whole, and in parts while it keeps running.
import { cpSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import t from '../../support/tap.ts';
import { Client, RaftNode, UnrecoverableError } from '../../../lib/index.ts';
import { digestOf, newToken } from '../../../lib/server/access/identities.ts';
import { startServer } from '../../../lib/server.ts';
import { KEY } from '../../backup/support/memory-store.ts';
import { freePorts } from '../../support/free-ports.ts';
import { CommandHost, type CommandResult } from '../../bin/support/run-command.ts';
import { testDir } from '../../support/test-dir.ts';
import { until } from '../../support/until.ts';

const host = new CommandHost();
t.teardown(() => host.close());
const cordwood = (args: readonly string[]): Promise<CommandResult> => host.run(args);

const dir = testDir(t);
const [backup, keyFile] = [`${dir}/backup`, `${dir}/key`];
writeFileSync(keyFile, `${KEY}\n`);
const [port] = await freePorts(1);
const cluster = [`127.0.0.1:${port}`];
const backupTo = { url: backup, keyFile, intervalMs: 10 };
const node = await RaftNode.start({ id: 1, cluster: ['127.0.0.1:0'], dataDir: `${dir}/old`, backupTo });
const server = await startServer({ node, listen: { port: 0 } });
const [client, shop, copy] = [undefined, 'shop', 'copy'].map((namespace) =>
  Client.local(node, { namespace }),
) as [Client, Client, Client];
t.teardown(async () => {
  for (const each of [client, shop, copy, server, node]) await each.close();
});

function filesIn(folder: string): string[] {
  return readdirSync(backup, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile() && entry.parentPath.includes(`${path.sep}${folder}${path.sep}`))
    .map(({ parentPath, name }) => path.join(parentPath, name))
    .sort();
}

const withKey = (...args: string[]): Promise<CommandResult> =>
  cordwood([...args, '--backup-key-file', keyFile]);
const into = (...args: string[]): Promise<CommandResult> =>
  withKey('restore', backup, '--addr', server.address, ...args);

for (let n = 1; n <= 3; n++) await client.map('orders').put(`order-${n}`, { n });
await client.map('other').put('secret', 'of another app');
await until('the first base', () => node.metrics().backup!.shippedIndex > 0);
await client.merged.counter('views').add(7);
await shop.map('carts').put('ann', ['tea'], { ttlMs: 3_600_000 });
await shop.stack('undo').pushMany([1, 2, 3]);
await shop.counter('visits').add(12);
const mails = shop.queue('mails');
await mails.set({ maxTries: 9 });
await mails.push('broken', { key: 'k', maxTries: 1 });
await (await mails.take())!.fail('no such address');
await mails.push('taken');
await mails.take();
await mails.push('urgent', { priority: 5, group: 'ann', key: 'u' });
await mails.push('later', { delayMs: 3_600_000 });
await mails.schedule('digest', { everyMs: 86_400_000 }, 'digest');
const [digest] = await mails.schedules();
await until('the CRDTs', () => filesIn('journals').length > 0);

await client.map('orders').clear();
await client.map('orders').put('order-3', 'newer');
const watched = await client.map('orders').put('order-4', 'newer');
const lostId = await mails.push('lost');
await shop.transaction((tx) => {
  tx.map('carts').put('large', 'x'.repeat(5000));
  tx.map('carts').clear('a');
  tx.map('workflow:order').clear('the upkeep of a run');
});
const { token: lostToken } = await client.lock('ledger').acquire();
await fetch(`http://${server.address}/v1/namespaces/shop`, { method: 'DELETE' });
const { commitIndex } = node.status();
await until('the backup', () => node.metrics().backup!.shippedIndex >= commitIndex);

interface Listed {
  readonly histories: [{ readonly destructive: { index: number; timeMs: number; command: string }[] }];
}
const listed = await withKey('inspect', backup, '--json', '--verify');
const { destructive } = (JSON.parse(listed.stdout) as Listed).histories[0];
const before = String(destructive[0]!.index - 1);

await t.test('inspect finds the moment', async (t) => {
  t.equal(listed.code, 0);
  t.strictSame(
    destructive.map(({ command }) => command),
    ['map clear orders', 'map clear carts a', 'namespace drop shop'],
  );
  t.match(
    (await cordwood(['inspect', backup])).stdout,
    /^restores .* entries \d+ to \d+\n.*--backup-key-file/m,
  );
});

await t.test('inspect names the history where an index alone may not do', async (t) => {
  const [history] = readdirSync(`${backup}/histories`)[0]!.split('.') as [string];
  t.match(
    (await withKey('inspect', backup, '--history', history)).stdout,
    `before it: --history ${history} --to ${before}`,
  );
});

await t.test('one map comes back, and what was written since stays', async (t) => {
  t.match(await into('--to', before, '--map', 'orders'), {
    code: 1,
    stderr: /CONFLICT the map orders is not empty/,
  });
  t.match(await into('--to', before, '--map', 'orders', '--merge'), {
    code: 0,
    stdout: /map orders: 2 keys; 1 more/,
  });
  const values = await Promise.all([1, 2, 3, 4].map((n) => client.map('orders').get(`order-${n}`)));
  t.strictSame(values, [{ n: 1 }, { n: 2 }, 'newer', 'newer']);
});

await t.test('a time after the end of the backup replaces nothing', async (t) => {
  const later = new Date(Date.now() + 59_000).toISOString();
  const stopped = `${dir}/stopped`;
  cpSync(`${backup}/histories`, `${stopped}/histories`, { recursive: true });
  await client.map('other').put('late', 'in no backup');
  const args = ['--addr', server.address, '--to', later, '--map', 'other', '--replace'];
  t.match(await withKey('restore', stopped, ...args), {
    code: 1,
    stderr: /the backup ends at .* Nothing was changed/,
  });
  t.equal(await client.map('other').get('late'), 'in no backup');
  t.match(await withKey('restore', `${dir}/absent`, ...args), { code: 2, stderr: /absent does not exist/ });
});

await t.test(
  'a merge that was interrupted continues, adds nothing twice, and keeps newer settings',
  async (t) => {
    const busy = Client.local(node, { namespace: 'busy' });
    t.teardown(() => busy.close());
    const queue = busy.queue('mails');
    await queue.set({ maxJobs: 3, leaseMs: 77_000 });
    await queue.schedule('digest', { everyMs: 7_200_000 }, 'newer');
    const args = ['--namespace', 'shop', '--as', 'busy', '--merge'];
    t.match(await into('--to', before, ...args), {
      stderr:
        /the queue mails: .*limit of 3 jobs.*repeat the command, which continues the restore without adding duplicates/,
    });
    t.equal(await busy.stack('undo').pop(), 3, 'a client takes what has arrived');
    t.match(await into('--to', String(Number(before) - 1), ...args), {
      code: 1,
      stderr: `from entry ${before} was interrupted, and nothing was changed`,
    });
    await queue.set({ maxJobs: 50 });
    t.match(await into('--to', before, ...args), { code: 0, stdout: /queue mails: 4 jobs/ });
    t.strictSame([await busy.stack('undo').popMany(9), await busy.counter('visits').get()], [[2, 1], 12]);
    t.match(await queue.status(), {
      waiting: 2,
      delayed: 1,
      failed: 1,
      settings: { maxJobs: 50, leaseMs: 77_000, maxTries: 9 },
    });
    t.match(await queue.schedules(), [{ name: 'digest', value: 'newer' }]);
    const counters = await fetch(`http://${server.address}/v1/counters?namespace=busy`);
    t.notMatch(await counters.text(), /cordwood:restore/, 'its note of the progress is gone');
  },
);

await t.test('a merge leaves out the jobs that the queue still has', async (t) => {
  const queue = client.queue('letters');
  const [gone] = await Promise.all(['gone', 'waits', 'fails'].map((value) => queue.push(value)));
  const to = node.status().commitIndex;
  await queue.cancel(gone!);
  await queue.take();
  await (await queue.take())!.fail('no', { final: true });
  await until('the backup', () => node.metrics().backup!.shippedIndex >= to);
  t.match(await into('--to', String(to), '--queue', 'letters', '--merge'), {
    code: 0,
    stdout: /queue letters: 1 job; 2 more exist already/,
  });
  t.match(await queue.status(), { waiting: 1, taken: 1, failed: 1 });
  t.equal((await queue.take())!.value, 'gone');
});

await t.test('a queue that comes back paused says so', async (t) => {
  const queue = client.queue('held');
  await Promise.all([queue.push(1, { group: 'ann' }), queue.pauseGroup('ann'), queue.pause()]);
  const to = node.status().commitIndex;
  await queue.drop();
  await until('the backup', () => node.metrics().backup!.shippedIndex >= to);
  t.match(await into('--to', String(to), '--queue', 'held'), {
    code: 0,
    stdout:
      /queue held: 1 job\n {2}it is paused, as it was at the restore point.*\n {2}it has 1 paused group/,
  });
});

await t.test('a namespace comes back under another name', async (t) => {
  t.match(await into('--to', before, '--namespace', 'shop', '--as', 'copy', '--replace'), {
    code: 0,
    // An earlier test has copied these jobs into the namespace busy.
    stderr: /^(cordwood: plan: .*\n)+cordwood: warning: 3 jobs .* as a copy.*\(2, 3, 4\)\n$/,
  });
  t.match(await copy.map('carts').entry('ann'), { value: ['tea'] });
  t.strictSame(await copy.stack('undo').popMany(5), [3, 2, 1]);
  t.equal(await copy.counter('visits').get(), 12);
  const queue = copy.queue('mails');
  t.match(await queue.status(), { waiting: 2, delayed: 1, taken: 0, failed: 1, settings: { maxTries: 9 } });
  t.match(
    await queue.schedules(),
    [{ name: 'digest', nextMs: digest!.nextMs }],
    'an interval keeps its times',
  );
  t.match((await queue.failed().next()).value, { value: 'broken', reason: 'no such address', tries: 1 });
  const jobs = [(await queue.take())!, (await queue.take())!];
  t.strictSame(jobs.map(({ value }) => value).sort(), ['taken', 'urgent']);
  t.ok(
    jobs.every(({ id }) => id > lostId),
    'its ids are new',
  );
  await queue.retry();
  t.match(
    await (await queue.take())!.fail('again').then(() => queue.status()),
    { failed: 1 },
    'a job keeps its own options',
  );
});

await t.test('a second name, a folder within the backup, and a forgotten --to get advice', async (t) => {
  t.match(await into('--map', 'orders', '--map', 'other'), { code: 2, stderr: /--map takes one name/ });
  const [history] = readdirSync(`${backup}/histories`);
  for (const folder of ['histories', `histories/${history!}`])
    t.match(await cordwood(['inspect', `${backup}/${folder}`]), {
      code: 2,
      stderr: `specify ${backup} instead`,
    });
  t.match(await into('--map', 'other', '--merge'), { code: 0, stderr: /nothing was added.*give --to/ });
});

await t.test('a merge restores the runs of a workflow whole, and leaves live ones alone', async (t) => {
  const flows = Client.local(node, { namespace: 'flows' });
  t.teardown(() => flows.close());
  let isBroken = true;
  const workflow = flows.workflow('echo', async (run, input: string) => {
    await run.waitFor('go');
    const stored = await run.step('store', () => input);
    if (input === 'fails' && isBroken) throw new UnrecoverableError('broken');
    const events = [];
    for (let event; (event = await run.waitFor('say')) !== 'end';) events.push(event);
    return [stored, ...events];
  });
  const workUntil = async (what: string, isReached: () => Promise<boolean>): Promise<void> => {
    const stopping = new AbortController();
    const working = workflow.work({ signal: stopping.signal, onError: () => undefined });
    await until(what, isReached).finally(() => stopping.abort());
    await working;
  };
  const ids = ['reused', 'live', 'lost', 'fails'];
  for (const id of ids) {
    await workflow.start(id, { id });
    await workflow.send(id, 'go');
  }
  await workUntil('the steps', async () => {
    const { failed, waiting, taken } = (await workflow.queue.status())!;
    return failed === 1 && waiting + taken === 0;
  });
  const words = Array.from({ length: 8 }, (_, i) => `word ${i}`);
  for (const word of words) await workflow.send('lost', 'say', word, { idempotencyKey: word });
  await workflow.send('live', 'say', 'once');
  const to = node.status().commitIndex;

  await workflow.delete('lost');
  await workflow.delete('reused');
  await workflow.start('new', { id: 'reused' });
  isBroken = false;
  await workflow.retry('fails');
  await workUntil('the event', async () => (await workflow.inspect('live'))!.events.length === 0);
  await until('the backup', () => node.metrics().backup!.shippedIndex >= to);
  t.match(await into('--to', String(to), '--namespace', 'flows', '--merge'), { code: 0 });
  t.match(await workflow.queue.status(), { failed: 0 }, 'which would fail the run that was retried');

  await workflow.send('reused', 'go');
  await workflow.send('lost', 'say', words[0], { idempotencyKey: words[0] });
  for (const id of ids) await workflow.send(id, 'say', 'end');
  const results = Promise.all(ids.map((id) => workflow.result(id)));
  await workUntil('the results', () => results.then(() => true));
  t.strictSame(await results, [['new'], ['live', 'once'], ['lost', ...words], ['fails']]);

  t.match(await into('--to', String(to), '--namespace', 'flows', '--workflow', 'echo', '--replace'), {
    code: 0,
    stdout: /^map workflow:echo: .*\nqueue workflow:echo: .*\nqueue workflow:echo\/upkeep: /m,
  });
  await workUntil('the failed job', async () => (await workflow.queue.status())!.failed === 1);
  t.match(await workflow.inspect('fails'), { state: 'failed' });
  t.match(await into('--workflow', 'none'), { code: 1, stderr: /the backup has no workflow none/ });
});

await t.test('a restored parent hears of children that have ended since, or are gone', async (t) => {
  const family = Client.local(node, { namespace: 'family' });
  const child = family.workflow('child', (run) => run.waitFor('go'));
  const parent = family.workflow('parent', (run, id: string) => run.child('child', child, null, { id }));
  const errors: string[] = [];
  const onError = (error: unknown): void => void errors.push(String(error));
  const working = Promise.all([child.work({ onError }), parent.work({ onError })]);
  t.teardown(() => family.close().then(() => working));
  const ids = ['done', 'cancelled', 'gone'];
  for (const id of ids) await parent.start(id, { id });
  for (const id of ids) await until('the child', async () => (await child.get(id)) !== undefined);
  const to = node.status().commitIndex;

  await child.send('done', 'go', 1);
  await parent.result('done');
  for (const id of ids) await parent.delete(id);
  await child.delete('gone');
  await until('the backup', () => node.metrics().backup!.shippedIndex >= to);
  const restore = (name: string): Promise<CommandResult> =>
    into('--to', String(to), '--namespace', 'family', '--workflow', name, '--merge');
  t.match(await restore('parent'), { code: 0 });
  t.equal(await parent.result('done'), 1);
  await t.rejects(parent.result('cancelled'), { code: 'RUN_FAILED', message: /"child" was cancelled/ });
  await until('the report', () => errors.some((text) => text.includes('for its child, the run "gone"')));

  t.match(await restore('child'), { code: 0 });
  // A child that has lost data comes back as its error advises, and its parent sees no failure.
  await family.map('workflow:child').delete('run/gone\x1finput');
  await child.retry('gone').catch(() => undefined);
  await t.rejects(child.result('gone'), {
    code: 'DATA_LOST',
    message: /delete it.*--workflow child --merge/,
  });
  await child.delete('gone');
  t.match(await restore('child'), { code: 0 });
  await child.send('gone', 'go', 2);
  t.equal(await parent.result('gone'), 2);
});

await t.test('the pause of a workflow without a queue is named, also when it stays', async (t) => {
  await using idle = Client.local(node, { namespace: 'idle' });
  await idle.map('workflow:ship').put('settings', 1);
  const to = node.status().commitIndex;
  await until('the backup', () => node.metrics().backup!.shippedIndex >= to);
  for (const flags of [['--paused'], []])
    t.match(await into('--to', String(to), '--namespace', 'idle', '--replace', ...flags), {
      code: 0,
      stdout: /the queue workflow:ship is paused/,
    });
});

await t.test('a token that is confined restores into its namespace', async (t) => {
  const [auth, tokenFile, token] = [`${dir}/auth.json`, `${dir}/token`, newToken('app').token];
  const tokens = [digestOf(token)];
  const users = { app: { tokens, rights: ['read', 'write'], namespace: 'shop' } };
  writeFileSync(auth, JSON.stringify({ users }), { mode: 0o600 });
  writeFileSync(tokenFile, token, { mode: 0o600 });
  const guarded = await startServer({ node, listen: { port: 0 }, auth });
  t.teardown(() => guarded.close());
  const args = ['restore', backup, '--addr', guarded.address, '--token-file', tokenFile, '--to', before];
  t.match(await withKey(...args, '--map', 'carts', '--as', 'old'), {
    code: 0,
    stdout: /into the namespace shop:\nmap old: 1 key/,
  });
  t.match(await withKey(...args, '--namespace', 'default'), {
    stderr: /use a token that may write to default/,
  });
  await shop.map('old').clear();
  t.match(await withKey(...args, '--queue', 'mails'), {
    code: 0,
    stdout: /mails: 4 jobs/,
    stderr: /^.*3 unknown\n.*as a copy.*\n$/,
  });
  await mails.drop();
});

await t.test('a backup of one namespace holds no other', async (t) => {
  const file = `${dir}/copy.backup`;
  t.match(await cordwood(['backup', file, '--namespace', 'copy', '--addr', server.address]), {
    code: 0,
    stdout: /^partial +it holds only the namespace copy/m,
  });
  t.match(await cordwood(['restore', file, '--cluster', cluster[0]!, '--data', `${dir}/partial`]), {
    code: 0,
    stderr: /this backup is partial/,
    stdout: /of only the namespace copy in a backup/,
  });
  t.match(readFileSync(file, 'latin1'), /carts/);
  t.notMatch(readFileSync(file, 'latin1'), /another app|orders|views|shop/);
  const args = ['restore', file, '--addr', server.address, '--namespace', 'copy', '--as', 'shop'];
  t.match(await cordwood(args), { code: 0 });
  t.equal(await shop.counter('visits').get(), 12);
  const answer = await fetch(`http://${server.address}/v1/admin/backup?namespace=default`);
  t.equal(answer.headers.get('cordwood-namespace'), 'default');
  t.match(answer.headers.get('content-disposition'), /-only-default\.backup"$/);
  const ofDefault = await answer.text();
  t.ok(ofDefault.includes('another app') && !ofDefault.includes('carts'));
  t.equal((await fetch(`http://${server.address}/v1/admin/backup?namespace=none`)).status, 404);
});

await t.test('the whole cluster comes back paused, and hands out nothing again', async (t) => {
  const made = await withKey(
    'restore',
    backup,
    '--to',
    before,
    '--cluster',
    cluster[0]!,
    '--data',
    `${dir}/new`,
  );
  t.match(made, { code: 0, stdout: new RegExp(`at entry ${before}, of 20[^]*no backup until`) });
  const restored = await RaftNode.start({ id: 1, cluster, dataDir: `${dir}/new/1` });
  const [again, itsShop, later] = [undefined, 'shop', 'later'].map((namespace) =>
    Client.local(restored, { namespace }),
  ) as [Client, Client, Client];
  t.teardown(async () => {
    for (const each of [again, itsShop, later, restored]) await each.close();
  });
  t.strictSame(await again.map('orders').get('order-3'), { n: 3 });
  t.equal(await again.merged.counter('views').get(), 7);
  t.equal(await itsShop.queue('mails').take(), undefined);
  await itsShop.queue('mails').resume();
  t.ok(await itsShop.queue('mails').take());
  t.ok((await itsShop.queue('mails').push('new')) > lostId);
  t.ok((await later.queue('mails').push('new')) > 1e9, 'nor in a namespace that the backup lacks');
  const lock = await again.lock('ledger').acquire();
  await lock.release();
  t.ok(lock.token > lostToken);
  const watch = again.map('orders').watch('', { after: watched });
  await t.rejects(watch.next(), { code: 'COMPACTED' }, 'a watcher learns that what it has seen is gone');
});

await t.test('a missing or altered object, or a wrong key, gives an error and no directory', async (t) => {
  const pieces = filesIn('log');
  const args = ['restore', backup, '--cluster', cluster[0]!, '--data', `${dir}/refused`];
  t.match(await cordwood(args), { code: 2, stderr: /WRONG_KEY/ });
  writeFileSync(pieces[0]!, readFileSync(pieces[0]!).subarray(0, -1));
  t.match(await withKey(...args), { code: 5, stderr: /BACKUP_DAMAGED .* truncated or modified/ });
  t.match(await withKey('inspect', backup, '--verify'), { code: 1, stdout: /^DAMAGED .* truncated/m });
  rmSync(pieces[0]!);
  t.match(await withKey(...args), { code: 5, stderr: /BACKUP_DAMAGED the entries \d+ to \d+ are missing/ });
  t.strictSame(readdirSync(`${dir}/refused`), []);
});
