// @shares-process
import t from '../support/tap.ts';
import { Client } from '../../lib/built-in/client.ts';
import { builtInMachine } from '../../lib/built-in/machine.ts';
import { ENGINE_LEVEL, levelsIn, supportedFeatures } from '../../lib/machine/features.ts';
import type { Requests } from '../../lib/node/8-api/requests/requests.ts';
import { Scope } from '../../lib/operations/scope.ts';
import { nodeWithin } from '../../lib/operations/namespace-view.ts';
import { Deployment } from '../sim/pairs/deployment.ts';
import { BEFORE_LEVELS, RELEASE_0_14, RELEASE_0_2 } from '../sim/pairs/releases.ts';
import { startOneNode } from '../support/cluster/one-node.ts';
import { replacing } from '../support/replacing.ts';
import { INTERNALS } from '../../lib/node/8-api/requests/internals.ts';
import { startServer } from '../../lib/server.ts';
import { Client as EngineClient } from '../../lib/engine.ts';

const newest = levelsIn(supportedFeatures(builtInMachine()));

t.test('the names of features become levels', async (t) => {
  t.strictSame(levelsIn([]), { machine: 1, engine: 1 });
  t.strictSame(levelsIn(BEFORE_LEVELS.features), {
    map: 2,
    lock: 2,
    counter: 2,
    queue: 2,
    bullmq: 1,
    machine: 2,
    engine: 1,
  });
  t.strictSame(levelsIn(RELEASE_0_2.features), {
    map: 3,
    lock: 2,
    counter: 3,
    queue: 3,
    bullmq: 2,
    transaction: 2,
    namespace: 2,
    machine: 3,
    engine: 3,
  });
});

t.test('every kind of client is told the levels, and hears of an activation', async (t) => {
  const deployment = new Deployment({ seed: 1, features: RELEASE_0_14.features });
  await deployment.run(async () => {
    await deployment.ready();
    await deployment.upgradeNodes();
    const leader = await deployment.ready();
    const follower = deployment.nodes.find((node) => node !== leader)!;
    const { addresses } = deployment;
    const remote = await deployment.within(deployment.newProcess().runtime, () =>
      Promise.all([Client.connect({ addresses }), Client.connect({ addresses, namespace: 'shop' })]),
    );
    const local = await deployment.inNode(follower, async (raft) => [
      Client.local(raft),
      Client.local(nodeWithin(raft, new Scope({ namespace: 'shop' }))),
    ]);
    const all = [...remote, ...local].map(({ partCalls }) => partCalls);
    await deployment.until('levels', () => all.every(({ level }) => level('engine') > 0));
    for (const { level, whenLevelsKnown } of all)
      t.strictSame([level('queue'), level('engine'), whenLevelsKnown()], [6, 8, null]);
    await deployment.administer(({ admin }) => admin.activateFeatures());
    await deployment.until('news', () => all.every(({ level }) => level('engine') === ENGINE_LEVEL));
    for (const { level } of all) t.equal(level('queue'), newest['queue']);
  });
});

t.test('a client of a new cluster can wait for the levels', async (t) => {
  const deployment = new Deployment({ seed: 1 });
  await deployment.run(async () => {
    const node = deployment.nodes[0]!;
    await deployment.until('a node', () => Boolean(node.raft));
    const heard = await deployment.inNode(node, async (raft) => {
      const { level, whenLevelsKnown } = Client.local(raft).partCalls;
      const before = level('queue');
      await whenLevelsKnown();
      return [before, level('queue')];
    });
    t.strictSame(heard, [0, newest['queue']]);
  });
});

t.test('a stand-in for a node must forward the members that it does not replace', async (t) => {
  const node = await startOneNode(t);
  const partial = replacing<Requests>(node, { [INTERNALS]: undefined as never });
  const refusal = { code: 'BAD_OPTION', message: /Proxy that forwards/ };
  t.throws(() => Client.local(partial), refusal);
  t.throws(() => Client.local(partial, { namespace: 'shop' }), refusal);
  await t.rejects(startServer({ node: partial, listen: { port: 0 } }), refusal);
  t.throws(() => Client.local(new Proxy(node, {})), refusal, 'its methods must be bound');
  t.throws(() => EngineClient.local(node, { namespace: 'shop' }), {
    code: 'BAD_OPTION',
    message: /built-in data types/,
  });
  await using client = Client.local(replacing<Requests>(node, { maxFrameBytes: 1 << 16 }));
  t.match(await client.rateLimiter('r', { limit: 1, perMs: 60_000 }).take('ann'), { allowed: true });
  await client.topic('news', { durable: false }).publish('hello');
});
