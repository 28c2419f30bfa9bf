// `cordwood undo` for each kind of deletion, and what a restore of a part does with jobs that have finished.
import assert from 'node:assert/strict';
import { cpSync } from 'node:fs';
import t from '../../support/tap.ts';
import { MapOp, Maps } from '../../../lib/data/maps/operations.ts';
import { Queues } from '../../../lib/data/queues/operations.ts';
import { StackOp } from '../../../lib/data/stacks/operations.ts';
import { TransactionOp } from '../../../lib/data/transactions/operations.ts';
import { encoded } from '../../../lib/operations/data-copy.ts';
import { Client, RaftNode } from '../../../lib/index.ts';
import { startServer } from '../../../lib/server.ts';
import { NOTES_MAP } from '../../../lib/operations/restore-notes.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { namespacePrefix } from '../../../protocol/namespaces.ts';
import { frame, responses, type Write } from '../../machine/support/run-machine.ts';
import { Kind, Status } from '../../../protocol/constants.ts';
import { decodeValue, encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import type { Fields } from '../../../protocol/operations/operation.ts';
import { until } from '../../support/until.ts';
import { mistakes } from '../support/mistakes.ts';

const { atTerminal, clientOf, cordwood, deletions, kept, node, restore, undo, url } = await mistakes(t);
const numbers = (length: number): number[] => Array.from({ length }, (_, i) => i);

await t.test('deletions in one entry are told apart, and see the commands before them', async (t) => {
  const client = clientOf('drops');
  const queue = client.queue('mail');
  await queue.push('done');
  await client.queue('cron').schedule('daily', { everyMs: 86_400_000 }, 1);
  const job = (await queue.take())!;
  await job.ack();
  await Promise.all([
    ...[queue.push('before'), queue.drop(), queue.push('after')],
    ...[
      client.stack('pile').push(1),
      client.stack('pile').drop(),
      client.counter('n').add(5),
      client.counter('n').delete(),
    ],
    client.queue('cron').unschedule('daily'),
  ]);
  await client.map('m').put('a', 1);
  await client.transaction((tx) => tx.map('m').clear());
  const entries = await deletions('drops');
  t.match(await cordwood('undo', url, String(parseInt(entries[0]!))), {
    code: 1,
    stderr: /several deletions/,
  });
  for (const entry of [...entries, ...entries]) await undo(entry);
  t.match(await queue.status(), { waiting: 2 });
  t.strictSame(
    [await client.stack('pile').popMany(9), await client.counter('n').get(), await client.map('m').get('a')],
    [[1], 5, 1],
  );
  t.match(await client.queue('cron').schedules(), [{ name: 'daily' }]);

  await cordwood('namespace', 'drop', 'drops');
  await undo((await deletions('default')).at(-1)!);
  t.match([await queue.status(), await client.counter('n').get()], [{ waiting: 2 }, 5]);
  t.match(await undo(entries[0]!), { outcome: 'undoneBefore' }, 'the notes are back, too');
});

await t.test('a drop whose first copies came before their turn is undone once, from any copy', async (t) => {
  const client = clientOf('early');
  await client.stack('pile').push(1);
  const submit = async (write: Write) => {
    const [bytes, out] = [frame(write), new ByteWriter()];
    await new Promise<void>((flush) => node.submit(bytes, 0, bytes.length, { out, flush }));
    return { ...responses(out.take())[0]!, entry: String(node.status().appliedIndex) };
  };
  const session = (await submit({ kind: Kind.openSession })).value as number;
  const send = (seq: number, command: unknown[]) =>
    submit({
      session,
      seq,
      distance: 1,
      body: Buffer.concat([namespacePrefix('early'), encodeValue(command)]),
    });
  const drop = () => send(3, [StackOp.drop, 'pile']);
  await send(1, [StackOp.push, 'pile', 2]);
  const [first, second] = [await drop(), await drop()];
  await send(2, [StackOp.push, 'pile', 3]);
  const third = await drop();
  t.strictSame([first.status, second.status, third.status], [Status.notYet, Status.notYet, Status.ok]);
  t.strictSame(await deletions('early'), [third.entry]);
  t.match(await undo(first.entry), { outcome: 'undone' });
  t.match(await undo(third.entry), { outcome: 'undoneBefore' });
  t.strictSame(await client.stack('pile').popMany(9), [3, 2, 1]);
});

await t.test('an undo that was interrupted adds nothing twice', async (t) => {
  const queue = clientOf('twice').queue('mail');
  await queue.pushMany(numbers(300));
  await queue.drop();
  await queue.set({ maxJobs: 200 });
  const [entry] = await deletions('twice');
  t.match(await cordwood('undo', url, entry!, '--yes'), { stderr: /repeat the command/ });
  await (await queue.take())!.ack();
  await queue.set({ maxJobs: 1000 });
  await undo(entry!);
  t.match(await queue.status(), { waiting: 299 });
});

await t.test('a deleted run continues where it was', async (t) => {
  let charges = 0;
  const workflow = clientOf('runs').workflow('order', async (run) => [
    await run.step('charge', () => ++charges),
    await run.waitFor('go'),
  ]);
  const stop = new AbortController();
  const working = workflow.work({ signal: stop.signal });
  t.teardown(() => (stop.abort(), working));
  await workflow.start(null, { id: 'a' });
  await until('the wait', async () => (await workflow.inspect('a'))!.steps.length === 2);
  await workflow.delete('a');
  const entries = await deletions('runs');
  t.equal(entries.length, 1);
  await undo(entries[0]!);
  await workflow.send('a', 'go', 'now');
  t.strictSame(await workflow.result('a'), [1, 'now']);

  await workflow.delete('a');
  const { stderr } = await restore(parseInt(entries[0]!) - 1, 'runs', '--workflow', 'order', '--merge');
  t.match(stderr, /later steps of 1 run of workflow:order that ended since the restore point, such as "a"/);
});

await t.test(
  'a run whose deletion has cancelled its child comes back only if that is accepted',
  async (t) => {
    const client = clientOf('family');
    const child = client.workflow('child', (run) => run.waitFor('go'));
    const parent = client.workflow('parent', (run) => run.child('child', child, null, { id: 'c' }));
    const stop = new AbortController();
    const working = Promise.all([child, parent].map((each) => each.work({ signal: stop.signal })));
    t.teardown(() => (stop.abort(), working));
    await parent.start(null, { id: 'p' });
    await until('the child', async () => (await child.get('c')) !== undefined);
    await parent.delete('p');
    const [entry] = await deletions('family');
    const refusal = await cordwood('undo', url, entry!, '--yes');
    t.match(refusal, {
      code: 1,
      stdout: /^beware +the run waits for a child/m,
      stderr: /Nothing was changed.*--accept-cancelled/,
    });
    t.equal(await parent.get('p'), undefined);
    await child.delete('c');
    const [, suggested] = /\(cordwood (restore .*?)\)/.exec(refusal.stderr)!;
    t.match(await cordwood(...suggested!.split(' ')), { code: 0 });
    await undo(entry!, '--accept-cancelled');
    await child.send('c', 'go', 7);
    t.equal(await parent.result('p'), 7, 'the advice of the refusal works');
  },
);

await t.test('a restore runs no finished job again, unless it is told to', async (t) => {
  const client = clientOf('part');
  const queue = client.queue('pay');
  await queue.pushMany(['acked', 'committed', 'dropped']);
  const to = node.status().commitIndex;
  await deletions('part');
  await (await queue.take())!.ack();
  const job = (await queue.take())!;
  await client.transaction((tx) => tx.ack(job));
  await queue.drop();
  t.match(await restore(to, 'part', '--queue', 'pay'), { code: 0, stdout: /1 job\n.*skipped.*2 jobs/ });
  const back = (await queue.take())!;
  t.equal(back.value, 'dropped');
  await back.ack();
  t.match(await restore(to, 'part', '--queue', 'pay'), { code: 0, stdout: /: 0 jobs/ });
  await queue.drop();
  t.match(
    await restore(to, 'part', '--queue', 'pay'),
    { code: 0, stdout: /: 0 jobs/ },
    'also after a second drop',
  );
  t.match(await undo((await deletions('part'))[0]!), {
    items: [{ written: 0 }],
    left: [/was already restored/],
  });
  t.match(await restore(to, 'part', '--queue', 'pay', '--repeat-jobs', '--paused'), {
    stdout: /pay: 3 jobs/,
  });
  t.equal(await queue.take(), undefined);
  await cordwood('resume');
  t.equal((await queue.take())!.value, 'acked');
});

await t.test(
  'a job that has ended after its drop stays away, and a restore names those that were cancelled',
  async (t) => {
    const queue = clientOf('ended').queue('pay');
    for (const key of ['taken', 'cancelled', 'wanted']) await queue.push(key, { key });
    const to = node.status().commitIndex;
    const job = (await queue.take())!;
    await queue.drop();
    await Promise.allSettled([job.ack(), queue.cancel('cancelled')]);
    t.match(await undo((await deletions('ended'))[0]!), {
      items: [{ written: 1 }],
      left: [/job 1, .*ended since/, /job 2, .*ended since/],
    });
    t.equal((await queue.take())!.value, 'wanted');
    t.match(await restore(to, 'ended', '--queue', 'pay', '--merge'), {
      stdout: /pay: 1 job/,
      stderr: /cancellation of 1 job/,
    });
  },
);

await t.test('an undo adds nothing that a restore has added, even one that was interrupted', async (t) => {
  const client = clientOf('both');
  const [queue, counter] = [client.queue('mail'), client.counter('n')];
  await Promise.all([queue.pushMany(numbers(300)), counter.add(5)]);
  const to = node.status().commitIndex;
  await Promise.all([queue.drop(), counter.delete(), queue.set({ maxJobs: 200 })]);
  const entries = await deletions('both');
  t.match(await restore(to, 'both', '--queue', 'mail'), { stderr: /Some data may have been restored/ });
  t.match(await restore(to, 'both', '--counter', 'n'), { code: 0 });
  await queue.set({ maxJobs: 1000 });
  for (const entry of entries) await undo(entry);
  t.strictSame([(await queue.status())!.waiting, await counter.get()], [300, 5]);
});

for (const mistake of ['clear', 'drop'])
  await t.test(`keys that were erased after a ${mistake} stay away`, async (t) => {
    const namespace = `erased-${mistake}`;
    const users = clientOf(namespace).map('users');
    await Promise.all(['ann/1', 'bob', 'eve'].map((key) => users.put(key, 1)));
    await (mistake === 'clear' ? users.clear() : cordwood('namespace', 'drop', namespace));
    const entry = (await deletions(mistake === 'clear' ? namespace : 'default')).at(-1)!;
    await users.clear('ann/');
    await users.put('bob', 2);
    await clientOf(namespace).transaction(async (tx) => {
      if ((await tx.map('users').get('bob')) === 2) tx.map('users').delete('bob');
    });
    await clientOf(namespace).command(
      encodeValue([MapOp.transact, [['users', 'eve', 1]], [['users', 'eve']]]),
    );
    t.match(await undo(entry), { left: [/"ann.1"/, /"bob"/] });
    t.strictSame([await users.count(), await users.get('eve')], [1, 1]);
  });

await t.test(
  'a failure in the log proves no end, and a refused one leaves the outcome unknown',
  async (t) => {
    const client = clientOf('failed');
    const queue = client.queue('pay');
    await queue.set({ maxTries: 1, backoffMs: 0 });
    const old = await queue.push('old');
    await (await queue.take())!.fail('no');
    const ids = await queue.pushMany(['batched', 'stale', 'raised']);
    const to = node.status().commitIndex;
    const [batched, stale, raised] = [(await queue.take())!, (await queue.take())!, (await queue.take())!];
    const fail = (fields: Fields): Promise<unknown> =>
      client.command(encoded(Queues.fail, { name: 'pay', reason: 'no', ...fields }));
    await fail({ id: batched.id, token: batched.token, together: 2 });
    await fail({ id: stale.id, token: stale.token + 100, final: true });
    await queue.set({ maxTries: 5 });
    await raised.fail('no');
    t.match(await queue.status(), { failed: 1 }, 'none of them has failed permanently');
    await queue.drop();
    t.match(await restore(to, 'failed', '--queue', 'pay'), {
      stdout: `restored as failed: 1 job (${old})`,
      stderr: new RegExp(`3 unfinished, .* 1 unknown\\n.*will run again \\(${ids[1]}\\)`),
    });
    t.match(await queue.status(), { waiting: 3, failed: 1 });
  },
);

await t.test('from a file, jobs that may have finished come back once, with a warning', async (t) => {
  const queue = clientOf('file').queue('pay');
  for (const key of ['a', 'b']) await queue.push(key, { key, delayMs: 3_600_000 });
  await cordwood('backup', `${url}.backup`);
  const part = ['restore', `${url}.backup`, '--namespace', 'file', '--queue', 'pay'];
  const warned = { code: 0, stdout: /pay: 2 jobs/, stderr: /warning: .*2 jobs .* may have finished/ };
  const cancel = (): Promise<unknown> => Promise.all(['a', 'b'].map((key) => queue.cancel(key)));
  await cancel();
  await queue.push('unrelated');
  await (await queue.take())!.ack();
  t.match(await cordwood(...part, '--merge'), warned);
  t.match(await queue.status(), { delayed: 2 });
  await cancel();
  t.match(await cordwood(...part, '--merge'), { code: 0, stdout: /pay: 0 jobs\n.*skipped.*2 jobs/ });

  await queue.drop();
  t.match(await atTerminal(...part), warned, 'a terminal is asked nothing');

  await cordwood('namespace', 'drop', 'file');
  await queue.pushMany(numbers(9));
  for (let left = 9; left > 0; left--) await (await queue.take())!.ack();
  t.match(await cordwood(...part), warned, 'a new queue that has outgrown the old one does not pass for it');
});

await t.test('a restored cluster gets no job twice that it has inherited and still has', async (t) => {
  const old = clientOf('heir').queue('pay');
  await old.pushMany(['done', 'waiting']);
  const to = String(node.status().commitIndex);
  await clientOf('heir').counter('later').add(1);
  await deletions('heir');
  const [copy, dataDir] = [`${url}-ended`, `${url}-heir`];
  cpSync(url, copy, { recursive: true });
  const [history] = /(?<=^history +)[\w-]+/m.exec((await cordwood('inspect', copy)).stdout)!;
  await cordwood('restore', copy, '--voters', '1', '--data', dataDir, '--no-paused');
  // After this first run, no base of the new cluster can contain an entry of the old history.
  const first = kept(await RaftNode.start({ autopilot: true, voters: 1, dataDir }));
  // No history records the end of this job, either.
  await (await kept(Client.local(first, { namespace: 'heir' }))
    .queue('pay')
    .take())!.ack();
  await first.takeSnapshot();
  await first.close();
  const heir = kept(await RaftNode.start({ autopilot: true, voters: 1, dataDir, backupTo: copy }));
  const { address } = kept(await startServer({ node: heir, listen: { port: 0 } }));
  await until('its history', () => heir.metrics().backup!.shippedIndex > 0);
  const part = ['--namespace', 'heir', '--queue', 'pay', '--merge', '--addr', address];
  t.match(await cordwood('restore', copy, '--history', history, '--to', to, ...part), {
    code: 0,
    stdout: /pay: 1 job; 1 more exist already/,
    stderr: /1 job of the queue pay may have finished/,
  });
  await heir.close();
  const stale = ['restore', copy, '--history', history, '--data', `${dataDir}-again`];
  for (const nodes of ['--voters=1', '--cluster=127.0.0.1:1'])
    t.match(await cordwood(...stale, nodes), { code: 1, stderr: /lacks the later data.*add --to/ });
});

await t.test('an entry that two histories of a line have is undone only once', async (t) => {
  const client = clientOf('line');
  const [counter, notes] = [client.counter('n'), client.map(NOTES_MAP)];
  await counter.add(5);
  await counter.delete();
  const [entry] = await deletions('line');
  await undo(entry!);
  // That is how a restored cluster finds the note, if its own history has the entry, too.
  for await (const { key, value } of notes.list('undone/')) {
    await notes.delete(key);
    await notes.put(key.replace(/-1-\w+\//, '-0-00000000/'), value);
  }
  t.match(await undo(entry!), { outcome: 'undoneBefore' });
  t.equal(await counter.get(), 5);
});

await t.test('a restored run keeps its version only if a worker had taken it', async (t) => {
  const define = (version: number) =>
    clientOf('versions').workflow('order', { version }, (run) => run.lowestVersion);
  const [old, next, ids] = [define(1), define(2), ['taken', 'untaken']];
  for (const id of ids) await old.start(null, { id });
  const job = (await old.queue.take())!;
  const to = node.status().commitIndex;
  await job.giveBack();
  for (const id of ids) await old.delete(id);
  await deletions('versions');
  t.match(await restore(to, 'versions', '--workflow', 'order', '--merge'), { code: 0 });
  const stop = new AbortController();
  const working = next.work({ signal: stop.signal });
  t.teardown(() => (stop.abort(), working));
  t.strictSame(await Promise.all(ids.map((id) => next.result(id))), [1, 2]);
});

await t.test('the clear of a stack is undone, unless its transaction was refused', async (t) => {
  const client = clientOf('cleared');
  const stack = client.stack('s');
  const never = [[MapOp.expect, 'm', 'absent', 1]];
  for (const [clear, outcome] of [
    [() => stack.clear(), /^undone$/],
    [() => client.transaction((tx) => (tx.stack('other').push('s'), tx.stack('s').clear())), /^undone$/],
    [() => client.command(encodeValue([TransactionOp.commit, never, [[StackOp.clear, 's']]])), /^nothing$/],
  ] as const) {
    await stack.pushMany([1, 2]);
    await clear();
    t.match(await undo((await deletions('cleared')).at(-1)!), { outcome });
    t.strictSame(await stack.popMany(9), [2, 1]);
  }
  await client.transaction((tx) => (tx.stack('s').push(3), tx.stack('s').clear()));
  t.equal((await deletions('cleared')).map(Boolean).join(), 'true,true,true,false');
  await stack.clear();
  t.match(await cordwood('undo', url, (await deletions('cleared')).at(-1)!, '--yes'), {
    stdout: /no change .*removed nothing.*--since/,
  });
});

await t.test('the latest trims are listed with the command that restores the stack', async (t) => {
  const client = clientOf('trimmed');
  const stack = client.stack('s');
  await stack.pushMany([1, 2, 3]);
  await stack.trim(1);
  for (const _ of numbers(10)) await stack.trim(100);
  t.equal((await deletions('trimmed')).length, 4);
  const { stdout } = await cordwood('inspect', url);
  t.match(stdout, /not listed: 7 .*--since/);
  const all = await cordwood('inspect', url, '--since', '2020-01-01T00:00:00Z');
  t.equal(all.stdout.match(/trim s 100 /g)?.length, 10);
  const [, command, to] = /trim s 1 .*\n.*\n +cordwood (restore .* --to (\d+) .*)/.exec(stdout)!;
  t.match(await cordwood('undo', url, String(Number(to) + 1), '--yes'), { code: 1, stderr: command });
  await cordwood(...command!.split(' '));
  t.strictSame([await client.stack('s-restored').popMany(9), await stack.popMany(9)], [[3, 2, 1], [3]]);
});

await t.test(
  "the values that a worker has finished are not listed, but a user's deletions are",
  async (t) => {
    const client = clientOf('worked');
    const stopping = new AbortController();
    await client.stack('s').pushMany(numbers(20));
    await client.stack('s').work((n) => n === 0 && stopping.abort(), { signal: stopping.signal });
    t.strictSame(await deletions('worked'), []);
    const taken = client.stack(`s/taken/w-${'0'.repeat(24)}/1`);
    await taken.push(1);
    await taken.trim(1);
    await taken.drop();
    t.equal((await deletions('worked')).length, 2);
  },
);

// Each command runs the whole history of the backup, so the tests with thousands of entries come last.

await t.test('an undo that has not seen all pieces can be completed', async (t) => {
  const client = clientOf('pieces');
  const map = client.map('m');
  await Promise.all(numbers(5000).map((n) => map.put(`a${n}`, n)));
  const piece = async (after: unknown): Promise<unknown> => {
    const { body, status } = await client.command(encoded(Maps.clear, { name: 'm', after }));
    assert.equal(status, Status.ok);
    return (decodeValue(body) as unknown[])[1];
  };
  let after = await piece(undefined);
  const [entry] = await deletions('pieces');
  cpSync(url, `${url}-stale`, { recursive: true });
  t.match(await undo(entry!), { outcome: 'partly' });
  while (after !== null) after = await piece(after);
  t.match(await cordwood('undo', `${url}-stale`, entry!, '--yes', '--timeout', '2000ms'), {
    stderr: /Nothing was changed.*--accept-stale/,
  });
  t.match(await undo(entry!), { outcome: /^undone$/ });
  t.equal(await map.count(), 5000);
});

await t.test('a clear comes back with all its pieces, once, and nothing newer is touched', async (t) => {
  const orders = clientOf('clear').map('orders');
  await Promise.all(numbers(5000).map((n) => orders.put(`a${n}`, n)));
  await orders.delete('a0');
  const writing = (async () => {
    for (const n of numbers(30)) await orders.put(`z${n}`, n);
  })();
  await orders.clear();
  await writing;
  await Promise.all([orders.put('a1', 'newer'), orders.delete('a2')]);
  const [entry] = await deletions('clear');
  const before = await orders.count();
  t.match(await undo(entry!, '--dry-run'), { outcome: 'dryRun', left: [/"a1"/, /"a2"/] });
  t.match(await cordwood('undo', url, entry!), {
    code: 2,
    stdout: /restores +map orders/,
    stderr: /--yes/,
  });
  t.equal(await orders.count(), before);
  t.match(await undo(entry!), { outcome: /^undone$/, leftCount: 2 });
  t.equal(await orders.count(), 5030 - 2);
  t.strictSame(await Promise.all(numbers(4).map((n) => orders.get(`a${n}`))), [
    undefined,
    'newer',
    undefined,
    3,
  ]);
  await orders.delete('a3');
  t.match(await undo(entry!), { outcome: 'undoneBefore' });
  t.equal(await orders.get('a3'), undefined);
  t.match(await restore(parseInt(entry!) - 1, 'clear', '--map', 'orders', '--as', 'old'), {
    stderr: /warning: .*cordwood undo/,
  });
});

await t.test('each discard restores its own jobs, as failed ones', async (t) => {
  const queue = clientOf('discard').queue('pay');
  await queue.push('old', { key: 'k' });
  await queue.pushMany(numbers(2100));
  await Promise.all(
    numbers(2101).map(async (n) => (await queue.take())!.fail(n % 2 ? 'odd' : 'even', { final: true })),
  );
  const id = await queue.push('single');
  await queue.push('paid');
  await queue.discard(id);
  await queue.discard({ reason: 'odd' });
  await queue.discard();
  await (await queue.take())!.ack();
  await queue.push('newer', { key: 'k' });
  const [single, odd, rest] = await deletions('discard');
  t.match(await undo(odd!), { items: [{ written: 1050 }] });
  t.match(await undo(rest!), { items: [{ removed: 1051, written: 1050 }], left: [/key "k"/] });
  await undo(single!);
  t.match(await queue.status(), { failed: 2100, waiting: 2 });
  const [restored, newer] = [(await queue.take())!, (await queue.take())!];
  t.strictSame([restored.id, restored.value, newer.value], [id, 'single', 'newer']);
  await newer.ack();
  t.match(await undo(rest!), { outcome: /^undone$/, items: [{ written: 1 }] }, 'the key is free now');
});
