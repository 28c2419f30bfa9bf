// @shares-process
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import t, { type Test } from '../../support/tap.ts';
import {
  builtInMachine,
  Client,
  collection,
  defineMachine,
  RaftNode,
  type StateMachine,
} from '../../../lib/index.ts';
import { type Shop, shop } from '../../machine/defined/shop.ts';
import { freePorts } from '../../support/free-ports.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

/** One node whose directory outlasts it. */
async function site(t: Test) {
  const dataDir = mkdtempSync(`${tmpdir()}/cordwood-replay-`);
  const cluster = [`127.0.0.1:${(await freePorts(1))[0]}`];
  let running: { node: RaftNode; client: Client } | null = null;
  const close = async (): Promise<void> => {
    await running?.client.close();
    await running?.node.close();
    running = null;
  };
  t.teardown(() => close().then(() => rmSync(dataDir, { recursive: true })));
  return {
    close,
    answers: () => `${dataDir}/answers`,
    async start(machine: StateMachine) {
      const node = await RaftNode.start({ id: 1, cluster, dataDir, machine });
      running = { node, client: Client.local(node, { timeoutMs: 30_000 }) };
      return { ...running, calls: running.client.for<Shop>() };
    },
    /** Leaves the files as a process that is killed does: without a last snapshot. */
    kill() {
      running!.node[INTERNALS].state.machine.snapshot = () => {
        throw new Error('killed');
      };
      return close();
    },
  };
}

const WITHOUT_COUPON = { id: 'a', cents: 500 };
const REFUSED = { code: 'BAD_COMMAND', outcome: 'not_applied' };

t.test('after an orderly stop, a corrected command does not run an order that was refused', async (t) => {
  const { start, close, answers } = await site(t);
  await t.rejects((await start(shop(1))).calls.send('order', WITHOUT_COUPON), REFUSED);
  await close();
  const { calls } = await start(shop(2, false));
  t.equal(await calls.send('refund', 'b'), false, 'the first command already meets the new version');
  t.equal(await calls.ask('cents', 'a'), null);
  await close();
  await (await start(shop(2, false))).calls.send('refund', 'b');
  await close();
  t.equal(
    readdirSync(answers()).length,
    2,
    'of the records that a snapshot covers, only the newest are kept',
  );
});

t.test(
  'after a kill, code that would replay a command differently is refused, and the old code starts',
  async (t) => {
    const { start, close, kill } = await site(t);
    const { calls } = await start(shop(1));
    await calls.send('order', { id: 'b', cents: 500, coupon: { cents: 1 } });
    await t.rejects(calls.send('order', WITHOUT_COUPON), REFUSED);
    await kill();
    const message = /the command "order" .* now writes key "a" of "orders".* code that it ran before/;
    await t.rejects(start(shop(2, false)), { code: 'INCOMPATIBLE_VERSION', message });
    await start(shop(1));
    await close();
    const after = (await start(shop(2, false))).calls;
    t.strictSame([await after.ask('cents', 'a'), await after.ask('cents', 'b')], [null, 499]);
  },
);

t.test('after a kill, code that waits for its version replays old commands as they ran', async (t) => {
  const { start, kill } = await site(t);
  const before = (await start(shop(1))).calls;
  await t.rejects(before.send('order', WITHOUT_COUPON), REFUSED);
  await t.rejects(before.send('refund', 'a'), REFUSED);
  await kill();
  const { calls } = await start(shop(2));
  t.equal(await calls.ask('cents', 'a'), null);
  await calls.send('order', WITHOUT_COUPON);
  await kill();
  await t.rejects(start(shop(1)), { code: 'INCOMPATIBLE_VERSION' }, 'there is no way back now');
  t.equal(await (await start(shop(2))).calls.ask('cents', 'a'), 500);
});

t.test('a changed write is noticed under the same version, and can be accepted', async (t) => {
  const { start, kill, answers } = await site(t);
  const storing = (value: number): StateMachine =>
    defineMachine({
      name: 'store',
      collections: { all: collection<number>() },
      commands: { put: ({ all }) => void all.set('k', value) },
      queries: { get: ({ all }) => all.get('k') },
    });
  await (await start(storing(1))).client.send('put');
  await kill();
  await t.rejects(start(storing(2)), { code: 'INCOMPATIBLE_VERSION', message: /"put".*key "k" of "all"/ });
  rmSync(answers(), { recursive: true });
  t.equal(await (await start(storing(2))).client.ask('get'), 2);
});

t.test('the answers of a machine with one value as its state are checked, too', async (t) => {
  const { start, kill } = await site(t);
  const adding = (factor: number): StateMachine =>
    defineMachine({
      name: 'sum',
      version: 1,
      initial: () => ({ sum: 0 }),
      apply: (state, by: number) => (state.sum += factor * by),
      query: ({ sum }) => sum,
    });
  await (await start(adding(1))).client.send(5);
  await kill();
  await t.rejects(start(adding(2)), { code: 'INCOMPATIBLE_VERSION', message: /change 1 of entry \d+/ });
  t.equal(await (await start(adding(1))).client.ask(null), 5);
});

t.test('a cluster that began with the default machine adds commands of its own', async (t) => {
  const { start, close, kill } = await site(t);
  const first = await start(builtInMachine());
  t.equal(first.node[INTERNALS].state.effects, null, 'the built-in data types need no checks');
  await first.client.queue('mails').push('hello');
  await first.client.stack('plates').push(1);
  await t.rejects(first.calls.send('order', WITHOUT_COUPON), REFUSED);
  await close();
  await t.rejects(start(shop(1)), { code: 'INCOMPATIBLE_VERSION', message: /builtInMachine\(\{ parts/ });
  await (await start(builtInMachine({ parts: [shop(2)] }))).calls.send('order', { id: 'b', cents: 7 });
  for (const stop of [kill, close]) {
    await stop();
    const { client, calls } = await start(builtInMachine({ parts: [shop(2)] }));
    t.strictSame([await calls.ask('cents', 'a'), await calls.ask('cents', 'b')], [null, 7]);
    t.equal((await client.queue('mails').status())?.waiting, 1);
    t.equal(await client.stack('plates').top(), 1);
  }
});
