// @shares-process
import t from '../../support/tap.ts';
import { Client, collection, CommandError, defineMachine, type EntryRange } from '../../../lib/index.ts';
import { faultErrors } from '../../../lib/testing/expected-errors.ts';
import { simulate } from '../../../lib/testing.ts';
import { Status } from '../../../protocol/constants.ts';
import { ask, chunked, collect, run } from '../support/run-machine.ts';
import { sampleSize } from '../../support/sampled-seeds.ts';
import { startOnFiles } from '../../support/cluster/one-node.ts';

interface Transfer {
  readonly from: string;
  readonly to: string;
  readonly amount: number;
}

const kept: { accounts?: { get(key: string): unknown; set(key: string, value: number): unknown } } = {};

const bank = () =>
  defineMachine({
    name: 'bank',
    collections: { accounts: collection<number>(), log: collection<{ at: number; what: string }>() },
    commands: {
      deposit({ accounts }, { id, amount }: { id: string; amount: number }) {
        if (!(amount > 0)) throw new CommandError('Deposit more than nothing.');
        const balance = (accounts.get(id) ?? 0) + amount;
        accounts.set(id, balance);
        return balance;
      },
      transfer({ accounts, log }, { from, to, amount }: Transfer, { timeMs }) {
        accounts.set(to, (accounts.get(to) ?? 0) + amount);
        log.set(String(log.size).padStart(12, '0'), { at: timeMs, what: `${from} to ${to}` });
        const left = (accounts.get(from) ?? 0) - amount;
        if (left < 0) throw new CommandError('Not enough money.');
        accounts.set(from, left);
      },
      close: ({ accounts }, id: string) => accounts.delete(id),
      keep({ accounts }) {
        kept.accounts = accounts;
      },
      bug: ({ accounts }, input: { name: { length: number } }) => {
        accounts.set('bug', 1);
        return input.name.length;
      },
      recurse({ accounts }): number {
        accounts.set('deep', 1);
        const deeper = (n: number): number => deeper(n + 1) + 1;
        return deeper(0);
      },
      later: () => Promise.resolve(1),
    },
    queries: {
      balance: ({ accounts }, id: string) => accounts.get(id) ?? null,
      list: ({ accounts }, range?: { prefix?: string; after?: string; reverse?: boolean }) => [
        ...accounts.entries(range),
      ],
      total({ accounts }) {
        let total = 0;
        for (const [, balance] of accounts) total += balance;
        return total;
      },
      cheat: ({ accounts }) => (accounts as unknown as Map<string, number>).set('eve', 1e6).size,
    },
  });

t.test('commands change collections, and commands that throw change nothing', async (t) => {
  const machine = bank();
  const ok = (value: unknown) => ({ status: Status.ok, value });
  const refused = (value: unknown) => ({ status: Status.badCommand, value });
  t.strictSame(run(machine, ['deposit', { id: 'ann', amount: 10 }]), ok(10));
  t.strictSame(run(machine, ['deposit', { id: 'ann', amount: 5 }]), ok(15));
  t.strictSame(run(machine, ['deposit', { id: 'ann', amount: 0 }]), refused('Deposit more than nothing.'));
  t.strictSame(run(machine, ['transfer', { from: 'ann', to: 'bob', amount: 6 }]), ok(null));
  t.strictSame(
    run(machine, ['transfer', { from: 'ann', to: 'eve', amount: 10 }]),
    refused('Not enough money.'),
  );
  t.strictSame(ask(machine, ['list']), ok([['ann', 9], ['bob', 6]])); // prettier-ignore
  t.strictSame(ask(machine, 'total'), ok(15), 'a name alone will do');

  // A client that sends nonsense must not stop the cluster.
  t.match(run(machine, ['bug', {}]), refused(/^The command failed: TypeError: /));
  t.match(run(machine, ['bug']), refused(/^The command failed: TypeError: /));
  t.match(run(machine, ['deposit', { id: 7, amount: 1 }]), refused(/^A key is a string .* not number\.$/));
  t.match(run(machine, ['deposit', { id: 'x'.repeat(1025), amount: 1 }]), refused(/1024 bytes/));
  t.match(run(machine, ['later']), refused(/must answer at once/));
  t.match(run(machine, ['nothing']), refused(/^There is no command "nothing"\. .*deposit, transfer/));
  t.match(run(machine, ['toString']), refused(/^There is no command/));
  t.match(run(machine, 7), refused(/^Not a command/));
  t.throws(() => ask(machine, ['cheat']), /a query cannot change a collection/);
  t.throws(() => run(machine, ['recurse']), RangeError, 'what may differ between nodes is no answer');
  t.strictSame(ask(machine, ['list', { reverse: true }]), ok([['bob', 6], ['ann', 9]])); // prettier-ignore

  run(machine, ['keep']);
  t.throws(() => kept.accounts?.get('ann'), /only while a command or query/);
  t.throws(() => kept.accounts?.set('ann', 1), /only while a command or query/);
});

t.test('an invalid definition is refused at once', async (t) => {
  const define = defineMachine as (definition: object) => unknown;
  const good = { name: 'm', collections: { a: collection() }, commands: { b: () => 1 } };
  t.ok(define(good));
  t.throws(() => define(undefined as never), { code: 'BAD_OPTION', message: /Give a definition/ });
  t.throws(() => define({ ...good, name: '' }), /1 to 255 bytes/);
  t.throws(() => define({ ...good, collections: ['a'] }), /\{ name: collection\(\) \}/);
  t.throws(() => define({ ...good, commands: undefined }), /Give commands as/);
  t.throws(() => define({ ...good, commands: { b: async () => 1 } }), /b\(\) must be synchronous/);
  t.throws(() => define({ ...good, queries: { c: 7 } }), /needs c\(\)/);
});

t.test('ranges can be limited by prefix, from, after and before, and reversed', async (t) => {
  const ranges = {
    all: undefined,
    prefix: { prefix: 'b' },
    page: { prefix: 'b', after: 'b1' },
    between: { from: 'a', before: 'b2' },
    last: { reverse: true, before: 'c' },
    none: { from: 'c', before: 'b' },
    umlaut: { prefix: 'ü' },
  };
  const machine = defineMachine({
    name: 'ranges',
    collections: { items: collection<number>() },
    commands: {
      fill({ items }) {
        for (const key of ['ü1', 'c', 'b10', 'b2', 'b1', 'b', 'a', '']) items.set(key, key.length);
      },
    },
    queries: {
      keys: ({ items }, name: keyof typeof ranges) => [...items.keys(ranges[name])],
    },
  });
  run(machine, ['fill']);
  const keys = Object.keys(ranges).map((name) => [name, ask(machine, ['keys', name]).value]);
  t.strictSame(Object.fromEntries(keys), {
    all: ['', 'a', 'b', 'b1', 'b10', 'b2', 'c', 'ü1'],
    prefix: ['b', 'b1', 'b10', 'b2'],
    page: ['b10', 'b2'],
    between: ['a', 'b', 'b1', 'b10'],
    last: ['b2', 'b10', 'b1', 'b', 'a', ''],
    none: [],
    umlaut: ['ü1'],
  });
});

t.test('a snapshot contains all entries, and they can be restored', async (t) => {
  const machine = bank();
  for (let i = 0; i < 3000; i++) run(machine, ['deposit', { id: `account ${i}`, amount: i + 1 }]);
  const before = ask(machine, ['list']);
  const view = machine.snapshot();
  for (let i = 0; i < 3000; i += 2) run(machine, ['close', `account ${i}`]);
  const bytes = collect(view);
  view.release();
  const copy = bank();
  run(copy, ['deposit', { id: 'of an old state', amount: 1 }]);
  await copy.restore(chunked(bytes, 1000), 1);
  t.strictSame(ask(copy, ['list']), before);
  t.ok(collect(copy.snapshot()).equals(bytes));

  const smaller = defineMachine({ name: 'bank', collections: { log: collection() }, commands: {} });
  await t.rejects(smaller.restore(chunked(bytes, 1000), 1), { code: 'MACHINE_FAILED', message: /accounts/ });
});

t.test('a client knows the input and result types of the machine', async (t) => {
  const node = await startOnFiles(t, { machine: bank() });
  await using client = Client.local(node);
  const calls = client.for(bank);
  const balance: number = await calls.send('deposit', { id: 'ann', amount: 3 }, { timeoutMs: 60_000 });
  const total: number = await calls.ask('total');
  const found: number | null = await calls.ask('balance', 'ann', { level: 'local' });
  t.strictSame([balance, total, found], [3, 3, 3]);
  await t.rejects(calls.send('deposit', { id: 'ann', amount: -3 }), { code: 'BAD_COMMAND' });
  // @ts-expect-error -- there is no such command
  await t.rejects(calls.send('withdraw', 1), { code: 'BAD_COMMAND' });
  // @ts-expect-error -- the amount is missing
  await t.rejects(calls.send('deposit', { id: 'ann' }), { code: 'BAD_COMMAND' });
});

t.test('replicas agree under every kind of fault', async (t) => {
  const names = ['ann', 'bob', 'eve'];
  const { seeds } = await simulate({
    machine: bank,
    seeds: sampleSize(15),
    expectedErrors: faultErrors,
    step: ({ client, rng }) => {
      const name = (): string => names[Math.floor(rng.next() * 3)]!;
      const amount = 1 + Math.floor(rng.next() * 5);
      const calls = client.for(bank);
      return rng.next() < 0.5
        ? calls.send('deposit', { id: name(), amount })
        : calls.send('transfer', { from: name(), to: name(), amount }).catch(() => undefined);
    },
    invariant({ ask: query }) {
      for (const [, balance] of query('list')) if (balance < 0) throw new Error('an account is overdrawn');
    },
  });
  t.equal(seeds, sampleSize(15));
});

t.test('the entries of a range are counted without visiting them', async (t) => {
  const machine = defineMachine({
    name: 'numbers',
    collections: { numbers: collection<number>() },
    commands: {
      fill({ numbers }, count: number) {
        for (let i = 0; i < count; i++) numbers.set(String(i).padStart(6, '0'), i);
      },
    },
    queries: {
      count: ({ numbers }, range?: EntryRange) => [numbers.count(range), [...numbers.keys(range)].length],
    },
  });
  t.strictSame(ask(machine, ['count']).value, [0, 0]);
  run(machine, ['fill', 5000]);
  const ranges: (EntryRange & { reverse?: boolean })[] = [
    {},
    { prefix: '0012' },
    { after: '000000' },
    { from: '001234', before: '004321' },
    { before: '000001' },
    { from: '9' },
    { from: '003', before: '002' },
  ];
  for (const range of ranges) {
    for (const reverse of [false, true]) {
      const [counted, visited] = ask(machine, ['count', { ...range, reverse }]).value as [number, number];
      t.equal(counted, visited, JSON.stringify({ ...range, reverse }));
    }
  }
  t.strictSame(ask(machine, ['count', { after: '000999' }]).value, [4000, 4000]);
});

t.test('update changes some properties of a value', async (t) => {
  type Job = Record<string, unknown>;
  const machine = defineMachine({
    name: 'jobs',
    collections: { jobs: collection<Job>() },
    commands: {
      set: ({ jobs }, job: Job) => void jobs.set('a', job),
      update: ({ jobs }, changes: Job) => jobs.update('a', changes),
      remove: ({ jobs }, names: string[]) =>
        jobs.update('a', Object.fromEntries(names.map((name) => [name, undefined]))),
      text: ({ jobs }) => jobs.set('a', 'text' as unknown as Job).update('a', { b: 1 }),
    },
    queries: { job: ({ jobs }) => jobs.get('a') ?? null },
  });
  const job = (): unknown => ask(machine, ['job']).value;
  t.strictSame(run(machine, ['update', { state: 'done' }]).value, false, 'there is no such key');
  const long = 'x'.repeat(5000);
  run(machine, ['set', { state: 'new', data: long, tries: { made: 1 } }]);
  t.equal(run(machine, ['update', { state: 'done', tries: [1, { a: 2 }], by: 'ann' }]).value, true);
  t.strictSame(job(), { state: 'done', data: long, tries: [1, { a: 2 }], by: 'ann' });
  t.strictSame(Object.keys(job() as Job), ['state', 'data', 'tries', 'by'], 'properties keep their places');
  run(machine, ['remove', ['data', 'missing']]);
  t.strictSame(job(), { state: 'done', tries: [1, { a: 2 }], by: 'ann' });
  // More than 15 properties have another header.
  const many = Object.fromEntries(Array.from({ length: 20 }, (_, i) => [`n${i}`, i]));
  run(machine, ['update', many]);
  t.strictSame(job(), { state: 'done', tries: [1, { a: 2 }], by: 'ann', ...many });
  run(machine, ['remove', Object.keys(many)]);
  t.strictSame(job(), { state: 'done', tries: [1, { a: 2 }], by: 'ann' });
  t.match(run(machine, ['text']).value, /changes objects only/);
  t.match(run(machine, ['update', 5]).value, /as an object/);
  t.strictSame(job(), { state: 'done', tries: [1, { a: 2 }], by: 'ann' }, 'and nothing has changed');
});

t.test('a machine without collections can be restored from its snapshot', async (t) => {
  const stamps = () =>
    defineMachine({ name: 'stamps', collections: {}, commands: { now: (_, __, { timeMs }) => timeMs } });
  await t.resolves(stamps().restore(chunked(collect(stamps().snapshot())), 1));
  await t.resolves(stamps().restore(chunked(new Uint8Array(0)), 1), 'as earlier versions wrote it');
});

t.test('a value whose getter reads a collection is stored whole', async (t) => {
  const machine = defineMachine({
    name: 'shop',
    collections: { prices: collection<number>(), orders: collection<{ item: string; price: unknown }>() },
    commands: {
      order({ orders, prices }, item: string) {
        prices.set(item, 300);
        orders.set('1', {
          item,
          get price() {
            return prices.get(item);
          },
        });
      },
    },
    queries: { order: ({ orders }) => orders.get('1') },
  });
  t.equal(run(machine, ['order', 'axe']).status, Status.ok);
  t.strictSame(ask(machine, 'order').value, { item: 'axe', price: 300 });
});
