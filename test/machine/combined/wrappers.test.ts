// @shares-process
// Whatever stands between a node and its parts, each lookup reaches the part that can answer it.
import t from '../../support/tap.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { BULL_OP } from '../../../lib/extensions/bullmq/state/calls.ts';
import { Client } from '../../../lib/client.ts';
import { MapPart } from '../../../lib/data/maps/state/map-part.ts';
import { LockOp } from '../../../lib/data/locks/operations.ts';
import { QueueOp } from '../../../lib/data/queues/operations.ts';
import { StackMachine } from '../../../lib/data/stacks/state/stack-machine.ts';
import { PREFETCH, SUPPLIES, WORK } from '../../../lib/machine/abilities.ts';
import {
  collection,
  combine,
  defineMachine,
  ReplicatedState,
  type StateMachine,
  wrapMachine,
} from '../../../lib/machine/index.ts';
import { snapshotOfNamespace } from '../../../lib/machine/combined/namespace-snapshot.ts';
import { lacksMakesRoom, spaceUseOf, versionsOf } from '../../../lib/machine/lookups.ts';
import { ask, holdersOf, route } from '../../../lib/machine/router.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { IN_NAMESPACE_OP } from '../../../protocol/namespaces.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { until } from '../../support/until.ts';
import { workMonitorOf } from '../../../lib/work-health/work-monitor.ts';

function memberOf(inner: object, key: string | symbol): unknown {
  const value: unknown = Reflect.get(inner, key);
  return typeof value === 'function' ? value.bind(inner) : value;
}

const WRAPPERS: Record<string, (inner: StateMachine) => StateMachine> = {
  wrapMachine: (inner) => wrapMachine(inner, { apply: (...args) => inner.apply(...args) }),
  'a proxy': (inner) => new Proxy(inner, { get: (_, key) => memberOf(inner, key) }),
};

const requestOf = (value: unknown): [Uint8Array, number, number] => {
  const bytes = encodeValue(value);
  return [bytes, 0, bytes.length];
};

const shop = (): StateMachine =>
  defineMachine({
    name: 'shop',
    version: 2,
    collections: { items: collection() },
    commands: { add: () => 1 },
  });

for (const [kind, wrap] of Object.entries(WRAPPERS)) {
  t.test(`${kind}: namespaces, transactions with a key, and monitoring`, async (t) => {
    const cluster = await NodeCluster.start(t, 1, { machineOf: () => wrap(builtInMachine()) });
    const node = await cluster.leader();
    await node.ready();
    const [plain, blog] = [Client.local(node), Client.local(node, { namespace: 'blog' })];
    for (const client of [plain, blog]) {
      let attempts = 0;
      await client.transaction(
        async (tx) => {
          const stock = await tx.map<number>('stock').get('apple');
          if (attempts++ === 0) await client.map('stock').put('apple', 5, { independent: true });
          tx.queue('mail').push(stock);
        },
        { idempotencyKey: 'order' },
      );
      t.equal(attempts, 2);
    }
    const taken = blog.queue('idle').take({ waitMs: 60_000 });
    await blog.queue('idle').set({ maxTries: 2 });
    await until('the taker waits', () =>
      workMonitorOf(node)!
        .survey()
        .queues.some(({ workers }) => workers === 1),
    );
    t.strictSame(
      workMonitorOf(node)!
        .survey()
        .queues.map(({ namespace, name, jobs, workers }) => [namespace, name, jobs.waiting, workers])
        .sort(),
      [
        [undefined, 'mail', 1, 0],
        ['blog', 'idle', 0, 1],
        ['blog', 'mail', 1, 0],
      ],
    );
    await blog.queue('idle').push('wakes');
    t.equal((await taken)?.value, 'wakes');
    await Promise.all([plain.close(), blog.close()]);
  });

  t.test(`${kind}: topics and versions are those of the machine inside`, async (t) => {
    const take = requestOf([IN_NAMESPACE_OP, 'blog', [QueueOp.take, 'mail', 1000]]);
    const topic = new ReplicatedState(builtInMachine()).topicOf(...take);
    t.type(topic, 'number');
    t.equal(new ReplicatedState(wrap(builtInMachine())).topicOf(...take), topic);
    t.match(versionsOf(wrap(shop())), [{ version: 2, commands: ['add'] }]);
    const combined = combine({ name: 'shop', base: wrap(shop()), parts: [new MapPart()] });
    t.match(versionsOf(combined), [{ version: 2 }]);
    t.ok(lacksMakesRoom(wrap(combined), ...requestOf(['add'])));
  });
}

t.test('an ability is found through wrappers and namespaces, which know nothing of it', async (t) => {
  const machine = wrapMachine(builtInMachine(), {});
  const push = requestOf([IN_NAMESPACE_OP, 'blog', [QueueOp.push, 'mail', 1]]);
  t.match(route(machine, SUPPLIES, ...push), { machine: { name: 'queue' }, namespace: 'blog' });
  t.equal(route(machine, PREFETCH, ...push), null, 'queues lack this one');
  t.equal(ask(machine, PREFETCH, ...push), undefined);
  t.strictSame(
    [...holdersOf(machine, WORK)].map((holder) => holder.machine.name),
    ['queue', 'bullmq'],
  );
});

t.test('one namespace of a wrapped machine can be backed up alone', async (t) => {
  const machine = wrapMachine(builtInMachine(), {});
  const node = await (await NodeCluster.start(t, 1, { machineOf: () => machine })).leader();
  for (const namespace of ['blog', 'shop'])
    await Client.local(node, { namespace }).stack(`of ${namespace}`).push(1);
  const view = snapshotOfNamespace(machine, node.status().config.features!, 'blog');
  let saved = '';
  for (const chunk of view.chunks()) saved += Buffer.from(chunk).toString('latin1');
  view.release();
  t.strictSame([saved.includes('of blog'), saved.includes('of shop')], [true, false]);
});

t.test('wrapMachine replaces only what it is given', async (t) => {
  const inner = new StackMachine();
  const machine = wrapMachine(inner, { counts: () => ({ mine: 1 }), stock: () => null });
  t.strictSame(machine.counts!(), { mine: 1 });
  t.strictSame([machine.name, machine.pools, 'tick' in machine], [inner.name, inner.pools, false]);
  t.notOk(lacksMakesRoom(wrapMachine(shop(), { makesRoom: () => true }), ...requestOf(['add'])));
  t.throws(() => wrapMachine(inner, { aply: () => 0 } as object), { code: 'BAD_OPTION', message: /"aply"/ });
  t.throws(() => wrapMachine(builtInMachine as never, {}), { code: 'BAD_OPTION', message: /call it first/ });
  for (const own of [undefined, () => 0])
    t.throws(() => wrapMachine(shop(), own as never), { code: 'BAD_OPTION', message: /as an object/ });
  t.throws(() => wrapMachine(inner, {}), { code: 'BAD_OPTION', message: /a new one for each start/ });
  const part = wrapMachine(new MapPart(), {});
  t.strictSame(combine({ name: 'one', parts: [part] }).keeps, ['maps']);
});

t.test('a makesRoom that asks the machine inside keeps its finer answers', async (t) => {
  const inner = builtInMachine();
  const machine = wrapMachine(inner, { makesRoom: (...command) => inner.makesRoom!(...command) });
  const log = requestOf([BULL_OP, 'log', ['b:q', '1', 'line', 0]]);
  t.ok(inner.makesRoom!(...log));
  t.equal(spaceUseOf(machine, ...log), 'supports');
  t.equal(spaceUseOf(machine, ...requestOf([LockOp.release, 'l', 'me'])), 'frees');
  t.equal(spaceUseOf(machine, ...requestOf([QueueOp.push, 'mail', 1])), 'adds');
});

t.test('a member that has a name of the interface, but another purpose, is refused', async (t) => {
  const having = (members: object): StateMachine => Object.assign(wrapMachine(shop(), {}), members);
  for (const members of [{ pools: [{ query: () => 1 }] }, { tick: 5 }, { counts: new Map() }]) {
    const refusal = { code: 'BAD_OPTION', message: new RegExp(`"${Object.keys(members)[0]}".*rename it`) };
    const machine = Object.defineProperties(having({}), Object.getOwnPropertyDescriptors(members));
    t.throws(() => new ReplicatedState(machine), refusal);
    t.throws(() => combine({ name: 'shop', base: machine, parts: [new MapPart()] }), refusal);
  }
  t.doesNotThrow(
    () => new ReplicatedState(having({ join: (room: string, user: string) => room + user })),
    'only a part has join',
  );
});
