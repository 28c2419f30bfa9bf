// @shares-process
// However new code is rolled out, what a client was told stays true, and each error's advice leads back to a working cluster.
import assert from 'node:assert/strict';
import t from '../../../support/tap.ts';
import { builtInMachine } from '../../../../lib/built-in/machine.ts';
import {
  collection,
  type Collection,
  CommandError,
  defineMachine,
  type TickMeta,
} from '../../../../lib/machine/index.ts';
import { AnswerCheck } from '../../../../lib/node/3-apply-writes/answers/answer-check.ts';
import type { NodeOptions } from '../../../../lib/node/0-base/options/node-options.ts';
import type { SimNode } from '../../../../lib/testing/cluster/sim-node.ts';
import { simulateUpgrade } from '../../../../lib/testing/simulate-upgrade.ts';
import { Cluster, type Code } from './support/roll-out-cluster.ts';

/** `refuses` says, for the version in force, whether an overdraft is refused. */
const bank =
  (version: number, refuses: (inForce: number) => boolean): Code =>
  () =>
    defineMachine({
      name: 'bank',
      version,
      oldestVersion: 1,
      collections: { accounts: collection<number>() },
      commands: {
        add({ accounts }, cents: number, meta) {
          const balance = (accounts.get('ann') ?? 0) + cents;
          if (balance < 0 && refuses(meta.version)) throw new CommandError('Not enough money.');
          accounts.set('ann', balance);
          return balance;
        },
      },
      queries: { balance: ({ accounts }) => accounts.get('ann') ?? 0 },
    });

const OLD = bank(1, () => false);
const RIGHT = bank(2, (inForce) => inForce >= 2);
const WITHOUT_VERSION = bank(1, () => true);
const TOO_EARLY = bank(2, () => true);

/** Two followers get other code, and the leader then accepts an overdraft that they refuse. */
async function overdrawn(code: Code, seed = 1): Promise<[Cluster, SimNode, SimNode, SimNode]> {
  const cluster = new Cluster(OLD, seed);
  const [leader, ...others] = await cluster.roles();
  await cluster.send(['add', 100]);
  await cluster.replace(code, ...others);
  assert.equal(await cluster.send(['add', -150]), -50);
  return [cluster, leader, ...others];
}

t.test('without a new version, the majority takes the state of the leader that has answered', async (t) => {
  const [cluster] = await overdrawn(WITHOUT_VERSION);
  await cluster.simulation.run(2000);
  t.strictSame([await cluster.balances(), cluster.errors.size], [[-50, -50, -50], 0]);
});

t.test('also if that leader is replaced at once', async (t) => {
  let stops = 0;
  for (const seed of [1, 2, 3, 4, 5, 6]) {
    const [cluster, leader] = await overdrawn(WITHOUT_VERSION, seed);
    await cluster.replace(WITHOUT_VERSION, leader);
    // By then, a wrong node may lead or be outvoted. It stops, and is repaired at its next start.
    if (cluster.errors.size > 0) {
      t.strictSame([await cluster.balances(), cluster.errors.has(leader)], [[-50, -50], false]);
      t.match([...cluster.errors.values()], [{ code: 'STATE_DIVERGED', message: /Restart (the|this) node/ }]);
      await cluster.start(WITHOUT_VERSION, ...cluster.errors.keys());
      stops++;
    }
    t.strictSame([await cluster.balances(), cluster.errors.size], [[-50, -50, -50], 0]);
  }
  t.ok(stops <= 3, 'otherwise both wrong nodes are repaired while they run');
});

t.test('a node that has missed an entry is repaired while the leader that answered it is down', async (t) => {
  for (const [code, isOtherReplaced] of [
    [WITHOUT_VERSION, false],
    [TOO_EARLY, true],
  ] as const) {
    const cluster = new Cluster(OLD);
    const [leader, other, behind] = await cluster.roles();
    await cluster.stop(behind);
    t.equal(await cluster.send(['add', -50]), -50);
    await cluster.stop(leader);
    if (isOtherReplaced) await cluster.replace(code, other);
    await cluster.start(code, behind);
    await cluster.simulation.run(2000);
    t.strictSame([await cluster.balances(), cluster.errors.size], [[-50, -50], 0]);
    await cluster.lead(behind);
    t.equal(await cluster.send(['add', 51]), 1);
    await cluster.start(code, leader);
    t.strictSame([await cluster.balances(), cluster.errors.size], [[1, 1, 1], 0]);
  }
});

t.test('a single node with other code stops, and comes back with any code', async (t) => {
  for (const code of [OLD, WITHOUT_VERSION]) {
    const cluster = new Cluster(OLD);
    const [, odd] = await cluster.roles();
    await cluster.replace(WITHOUT_VERSION, odd);
    t.equal(await cluster.send(['add', -50]), -50);
    await cluster.simulation.run(1000);
    t.match([...cluster.errors.values()], [{ message: /those of 2 other nodes .* Restart the node/ }]);
    await cluster.start(code, odd);
    t.strictSame([await cluster.balances(), cluster.errors.size], [[-50, -50, -50], 0]);
  }
});

t.test(
  'new code that leads too early: the others follow the advice, although it cannot replay their logs',
  async (t) => {
    for (const seed of [1, 2]) {
      const cluster = new Cluster(OLD, seed);
      const [first, second, early] = await cluster.roles();
      t.equal(await cluster.send(['add', -50]), -50);
      await cluster.replace(TOO_EARLY, early);
      await cluster.lead(early);
      t.equal(await cluster.send(['add', -1]), 'BAD_COMMAND');
      await cluster.simulation.run(1000);
      for (const node of [first, second])
        t.match(cluster.errors.get(node), {
          message: new RegExp(`Start this node with the code of node ${early.id}`),
        });
      if (seed === 2) {
        // As a supervisor does. An orderly stop must not make a snapshot of what is wrong.
        await cluster.stop(early);
        await cluster.start(OLD, first);
        await cluster.stop(first);
        await cluster.start(TOO_EARLY, early);
      }
      await cluster.start(TOO_EARLY, first, second);
      await cluster.simulation.run(2000);
      t.strictSame([await cluster.balances(), cluster.errors.size], [[-50, -50, -50], 0]);
      t.equal(await cluster.send(['add', 51]), 1);
    }
  },
);

t.test(
  'while the node that has answered is down, the others serve nothing; each way out works',
  async (t) => {
    const ways = {
      'it returns': [-50, -50, -50],
      'its code': [-50, -50],
      'the answers are given up': [100, 100],
    };
    for (const [way, balances] of Object.entries(ways)) {
      const [cluster, leader, ...others] = await overdrawn(TOO_EARLY);
      await cluster.simulation.run(1000);
      leader.crash(false);
      await cluster.start(TOO_EARLY, ...others);
      t.strictSame(await cluster.balances(), ['none', 'none']);
      await cluster.simulation.until('a node gives up', () => cluster.errors.size > 0, 20_000);
      t.match([...cluster.errors.values()][0], {
        message: /no node with the correct state is the leader.*cordwood settle/,
      });
      for (const node of others) if (node.up) await cluster.stop(node);
      if (way === 'it returns') await cluster.start(OLD, leader);
      if (way === 'the answers are given up') await cluster.settle(others, others[0], true);
      await cluster.start(way === 'its code' ? OLD : TOO_EARLY, ...others);
      await cluster.simulation.run(2000);
      t.strictSame(await cluster.balances(), balances, way);
    }
  },
);

t.test('a node that was down and does the same wrong thing is no source', async (t) => {
  const cluster = new Cluster(OLD);
  const [leader, witness, absent] = await cluster.roles();
  await cluster.replace(TOO_EARLY, witness);
  await cluster.stop(absent);
  t.equal(await cluster.send(['add', -50]), -50);
  await cluster.simulation.run(1000);
  await cluster.stop(leader);
  await cluster.start(TOO_EARLY, witness, absent);
  await cluster.simulation.run(1000);
  t.notOk((await cluster.balances()).includes(0 as never));
  await cluster.simulation.until('it gives up', () => cluster.errors.has(absent), 20_000);
  t.match(
    cluster.errors.get(absent),
    { message: new RegExp(`(code of|Start) node ${leader.id}`) },
    'the advice names no witness',
  );
  await cluster.start(OLD, leader);
  await cluster.supervise(TOO_EARLY);
  t.strictSame(await cluster.balances(), [-50, -50, -50]);
});

t.test('a leader that dies right after its answer is still right when it returns', async (t) => {
  const cluster = new Cluster(OLD);
  const [leader, ...others] = await cluster.roles();
  await cluster.replace(WITHOUT_VERSION, ...others);
  await cluster.send(['add', 0]);
  t.equal(await cluster.answerAndDie(leader, ['add', -50]), -50);
  await cluster.simulation.run(1000);
  await cluster.start(OLD, leader);
  await cluster.supervise(WITHOUT_VERSION);
  t.strictSame(await cluster.balances(), [-50, -50, -50]);
});

/** No query is answered, and perhaps the leader's reports miss one follower. Returns a function that ends this. */
function silence(leader: SimNode, missesOne: boolean): () => void {
  const { prototype } = AnswerCheck;
  const { compare, handleQuery } = Object.getOwnPropertyDescriptors(prototype);
  const missed = new Set<AnswerCheck>();
  prototype.compare = function (from, report) {
    if (missesOne && from === leader.id && missed.size === 0) missed.add(this);
    if (from !== leader.id || !missed.has(this)) compare.value!.call(this, from, report);
  };
  prototype.handleQuery = function (from, query) {
    if (query.isWitness === true) handleQuery.value!.call(this, from, query);
  };
  return () => void Object.defineProperties(prototype, { compare, handleQuery });
}

t.test('nodes that have only the sum of a dead leader serve nothing; each way out works', async (t) => {
  for (const code of [WITHOUT_VERSION, TOO_EARLY])
    for (const way of ['it returns', 'its code', 'only one knows']) {
      const cluster = new Cluster(OLD);
      const [leader, ...others] = await cluster.roles();
      await cluster.replace(code, ...others);
      await cluster.send(['add', 0]);
      await cluster.simulation.run(200);
      const speakAgain = silence(leader, way === 'only one knows');
      t.equal(await cluster.send(['add', -50]), -50);
      await cluster.simulation.run(250);
      leader.crash(false);
      await cluster.simulation.run(3000);
      speakAgain();
      const isServed = async (): Promise<boolean> =>
        [await cluster.balances()].flat().some((one) => one !== 'none');
      t.notOk(await isServed(), way);
      for (const node of others) if (node.up) await cluster.stop(node);
      await cluster.start(way === 'its code' ? OLD : code, ...others);
      if (way !== 'its code') {
        t.notOk(await isServed(), 'restarts decide nothing');
        await cluster.start(OLD, leader);
        await cluster.supervise(OLD);
      }
      await cluster.simulation.run(2000);
      t.strictSame(new Set(await cluster.balances()), new Set([-50]));
    }
});

/** The leader accepts an overdraft and dies. Of the others, `odd` refuses it. */
async function unknownTruth(seed: number): Promise<[Cluster, leader: SimNode, same: SimNode, odd: SimNode]> {
  const cluster = new Cluster(OLD, seed);
  const [leader, same, odd] = await cluster.roles();
  await cluster.replace(WITHOUT_VERSION, odd);
  await cluster.send(['add', 0]);
  assert.equal(await cluster.answerAndDie(leader, ['add', -50]), -50);
  await cluster.simulation.run(1500);
  return [cluster, leader, same, odd];
}

t.test('two nodes that differ serve nothing until the leader that answered returns', async (t) => {
  // With these seeds, the leader dies before it has reported its sum.
  for (const seed of [0, 1, 3, 4]) {
    const [cluster, leader, same, odd] = await unknownTruth(seed);
    await cluster.lead(seed % 2 === 0 ? odd : same);
    t.strictSame(await cluster.balances(), ['none', 'none']);
    for (const { raft, storage } of [same, odd]) {
      t.match(
        raft!.explain().findings.find(({ code }) => code === 'ANSWERS_DIFFER'),
        { severity: 'problem', message: new RegExp(`Start node ${leader.id} .*key "ann"`) },
      );
      t.notOk(storage.answers.exists('/answers/diverged'));
    }
    const waiting = cluster.simulation.client({ timeoutMs: 30_000 }).send(['add', 70]);
    if (seed > 2) {
      await cluster.replace(WITHOUT_VERSION, odd);
      await cluster.replace(OLD, same);
      t.strictSame(await cluster.balances(), ['none', 'none'], 'restarts decide nothing');
    }
    await cluster.start(OLD, leader);
    await cluster.supervise(OLD);
    t.equal(await cluster.done(waiting), 20);
    await cluster.simulation.run(200);
    t.strictSame([await cluster.balances(), cluster.errors.size], [[20, 20, 20], 0]);
  }
});

t.test('they do not wait for a voter that has never led', async (t) => {
  for (const seed of [1, 2, 3, 4]) {
    const cluster = new Cluster(OLD, seed);
    const [leader, odd, absent] = await cluster.roles();
    await cluster.replace(WITHOUT_VERSION, odd);
    await cluster.stop(absent);
    await cluster.send(['add', 100]);
    await cluster.simulation.run(200);
    const client = cluster.simulation.client();
    await cluster.done(client.send(['add', 0]));
    const { lastIndex } = odd.core;
    client.send(['add', -150]).catch(String);
    while (odd.core.lastIndex === lastIndex) await cluster.simulation.run(0.1);
    leader.crash(false);
    await cluster.done(client.close());
    await cluster.start(OLD, leader);
    const balance = await cluster.send(['add', 70]);
    t.ok(balance === 20 || balance === 170, String(balance));
    await cluster.simulation.run(200);
    t.strictSame([await cluster.balances(), cluster.errors.size], [[balance, balance], 0]);
  }
});

t.test('if that leader is lost permanently, an operator chooses', async (t) => {
  for (const keepsOdd of [true, false]) {
    const [cluster, , same, odd] = await unknownTruth(1);
    await cluster.settle([same, odd], keepsOdd ? odd : same);
    await cluster.start(keepsOdd ? WITHOUT_VERSION : OLD, same, odd);
    const balance = keepsOdd ? 70 : 20;
    t.equal(await cluster.send(['add', 70]), balance);
    await cluster.simulation.run(200);
    t.strictSame([await cluster.balances(), cluster.errors.size], [[balance, balance], 0]);
  }
});

t.test(
  'a node that has missed the entry does not take the state of a leader that may be wrong',
  async (t) => {
    const cluster = new Cluster(OLD);
    const [leader, odd, behind] = await cluster.roles();
    await cluster.replace(WITHOUT_VERSION, odd);
    await cluster.stop(behind);
    t.equal(await cluster.answerAndDie(leader, ['add', -50]), -50);
    await cluster.start(OLD, behind);
    t.strictSame(await cluster.balances(), ['none', 'none']);
    await cluster.start(OLD, leader);
    await cluster.supervise(OLD);
    t.strictSame([await cluster.balances(), cluster.errors.size], [[-50, -50, -50], 0]);
  },
);

t.test('a new leader that differs takes the state of a node that had agreed with the old one', async (t) => {
  let hasLed = false;
  for (let seed = 1; seed < 25 && !hasLed; seed++) {
    const cluster = new Cluster(OLD, seed);
    const { simulation } = cluster;
    const [leader, witness, behind] = await cluster.roles();
    // It stores the entry, but does not hear of its commit.
    const index = leader.core.lastIndex + 2; // after the one that opens the session
    const answer = simulation.client().send(['add', -50]);
    await simulation.until(
      'it has the entry',
      () => (leader.core.progressOf(behind.id)?.match ?? 0) >= index,
      1000,
    );
    // With some seeds a heartbeat was faster. A start with other code is then refused, which is another story.
    if (behind.core.commitIndex >= index) continue;
    behind.crash(false);
    t.equal(await cluster.done(answer), -50);
    await simulation.run(500);
    leader.crash(false);
    // Both ask for votes when they meet.
    simulation.network.cut(witness.id, behind.id);
    await cluster.start(WITHOUT_VERSION, behind);
    simulation.network.heal();
    await simulation.until('a leader', () => Boolean(simulation.leader), 3000);
    hasLed = simulation.leader === behind;
    await simulation.run(2000);
    t.strictSame([await cluster.balances(), cluster.errors.size], [[-50, -50], 0]);
  }
  t.ok(hasLed);
});

/** Stores another value on each node and each time, as a command does that reads a clock. */
function withClock(): Code {
  let now = 0;
  return () =>
    defineMachine({
      name: 'stamps',
      collections: { all: collection<number>() },
      commands: { stamp: ({ all }) => (all.set('at', ++now), 'done') },
    });
}

t.test('the nodes of a machine with a clock keep running when their leader dies', async (t) => {
  const cluster = new Cluster(withClock());
  const [leader] = await cluster.roles();
  await cluster.send(['stamp']);
  await cluster.simulation.run(500);
  t.equal(await cluster.answerAndDie(leader, ['stamp']), 'BUSY');
  await cluster.simulation.run(1500);
  t.strictSame([await cluster.send(['stamp']), cluster.errors.size], ['BUSY', 0]);
});

t.test('a machine whose replicas all differ refuses commands until it is settled', async (t) => {
  let ticks = 0;
  const code: Code = () =>
    builtInMachine({
      parts: [
        defineMachine({
          name: 'clock',
          collections: { times: collection<number>() },
          commands: { stamp: ({ times }, time: number | null) => void times.set('last', time ?? ++ticks) },
          queries: { last: ({ times }) => times.get('last') },
        }),
      ],
    });
  for (const seed of [1, 2, 3]) {
    const cluster = new Cluster(code, seed);
    const [leader] = await cluster.roles();
    const client = cluster.simulation.client();
    await cluster.send(['stamp', null]);
    await cluster.simulation.run(1000);
    const told = await cluster.done(client.ask(['last']));
    t.type(told, 'number');
    const refusal = await cluster.done(client.send(['stamp', 7]).catch((error: unknown) => error));
    t.match(refusal, { code: 'BUSY', message: /disagree/, outcome: 'not_applied' });
    t.equal(await cluster.done(client.counter('other').add()), 1, 'the built-in types continue');
    const { nodes } = cluster.simulation;
    await cluster.settle(nodes, leader);
    await cluster.start(code, ...nodes);
    await cluster.simulation.run(3000);
    t.strictSame([await cluster.balances('last'), cluster.errors.size], [[told, told, told], 0]);
    await cluster.send(['stamp', -1]);
    t.equal(await cluster.done(client.ask(['last'])), -1);
  }
});

t.test('a settled node takes only the state of the chosen one', async (t) => {
  const cluster = new Cluster(OLD);
  const [forgotten, marked, chosen] = await cluster.roles();
  await cluster.send(['add', 5]);
  await cluster.settle([marked], chosen);
  await cluster.start(OLD, marked);
  t.equal(cluster.simulation.leader, forgotten);
  t.match(JSON.stringify(marked.raft!.explain()), `cordwood transfer ${chosen.id}`);
  await cluster.lead(chosen);
  await cluster.simulation.run(1000);
  t.strictSame(await cluster.balances(), [5, 5, 5]);
});

t.test('if a value that only a dead leader had is lost, the advice leads out in one pass', async (t) => {
  for (const [seed, isTriedAlone] of [
    [1, false],
    [2, true],
    [3, true],
  ] as const) {
    const code = withClock();
    const cluster = new Cluster(code, seed);
    const [leader] = await cluster.roles();
    const { nodes } = cluster.simulation;
    const speakAgain = silence(leader, false);
    await cluster.send(['stamp']);
    await cluster.simulation.run(250);
    leader.crash(false);
    await cluster.simulation.until('a node gives up', () => cluster.errors.size > 0, 20_000);
    speakAgain();
    t.match([...cluster.errors.values()][0], {
      message: /cannot be reproduced. .* stop all nodes, run cordwood settle /,
    });
    await cluster.start(code, leader);
    t.match(cluster.errors.get(leader), {
      code: 'INCOMPATIBLE_VERSION',
      message: /discards the original result.* stop all nodes/,
    });
    if (isTriedAlone) {
      cluster.removeAnswers(leader);
      await cluster.start(code, ...nodes.filter(({ up }) => !up));
      await cluster.simulation.run(10_000);
      for (const [{ id }, { message }] of cluster.errors) t.notMatch(message, `Start node ${id}`);
    }
    for (const node of nodes) if (node.up) await cluster.stop(node);
    await cluster.settle(nodes, leader, true);
    await cluster.start(code, ...nodes);
    // The code still has its clock, so the first command makes the nodes differ again.
    for (const result of ['done', 'BUSY']) {
      t.strictSame([await cluster.send(['stamp']), cluster.errors.size], [result, 0]);
      await cluster.simulation.run(1000);
    }
  }
});

t.test('if it dies right after the first such command, the same advice ends the pause', async (t) => {
  for (const restarted of [0, 1]) {
    const code = withClock();
    const cluster = new Cluster(code);
    const [leader, ...others] = await cluster.roles();
    await cluster.answerAndDie(leader, ['stamp']);
    await cluster.simulation.run(1500);
    t.equal(await cluster.send(['stamp']), 'TIMEOUT');
    await cluster.startWithoutAnswers(code, others[restarted]!);
    for (let i = 0; i < 2; i++) {
      t.strictSame([await cluster.send(['stamp']), cluster.errors.size], ['done', 0]);
      await cluster.simulation.run(500);
    }
  }
});

t.test('nodes that all close right after an answer, and start with other code, keep it', async (t) => {
  for (const [seed, code] of [WITHOUT_VERSION, WITHOUT_VERSION, TOO_EARLY].entries()) {
    const cluster = new Cluster(OLD, seed);
    const [leader, ...others] = await cluster.roles();
    await cluster.send(['add', 0]);
    const closeAll = (): Promise<unknown> =>
      Promise.all(
        [...others, leader].map(
          (node) => new Promise((resolve) => node.run(() => resolve(node.raft!.close()))),
        ),
      );
    t.equal(await cluster.done(cluster.simulation.client().send(['add', -50]).finally(closeAll)), -50);
    for (const node of [leader, ...others]) node.crash(false);
    await cluster.start(code, ...others, leader);
    await cluster.supervise(code);
    t.strictSame([await cluster.balances(), cluster.errors.size], [[-50, -50, -50], 0]);
  }
});

t.test('a leader that hands over right after its answer is not contradicted by its successor', async (t) => {
  for (const seed of [1, 2, 3]) {
    const cluster = new Cluster(OLD, seed);
    const [leader, ...others] = await cluster.roles();
    await cluster.replace(WITHOUT_VERSION, ...others);
    const client = cluster.simulation.client({ timeoutMs: 9000 });
    await cluster.done(client.send(['add', 0]));
    const handOver = async (): Promise<unknown[]> => {
      const first = await client.send(['add', -50]);
      leader.run(() => void leader.raft!.transferLeadershipTo(others[0].id).catch(String));
      return [first, await client.send(['add', 70])];
    };
    t.strictSame(await cluster.done(handOver()), [-50, 20]);
    await cluster.simulation.run(2000);
    t.strictSame([await cluster.balances(), cluster.errors.size], [[20, 20, 20], 0]);
  }
});

t.test('if two leaders have answered differently, an operator chooses', async (t) => {
  for (const keepsFirst of [true, false]) {
    const cluster = new Cluster(OLD);
    const [first, ...others] = await cluster.roles();
    await cluster.replace(WITHOUT_VERSION, ...others);
    await cluster.send(['add', 0]);
    t.equal(await cluster.answerAndDie(first, ['add', -50]), -50);
    t.equal(await cluster.send(['add', 7]), 7);
    const second = cluster.simulation.leader!;
    await cluster.start(OLD, first);
    await cluster.start(OLD, first);
    await cluster.start(WITHOUT_VERSION, second);
    const message = /have both answered clients.*cordwood settle --keep/;
    t.match(
      [cluster.errors.get(first), cluster.errors.get(second)],
      [{ message }, { message }],
      'also after a restart',
    );

    const { nodes } = cluster.simulation;
    await cluster.settle(nodes, keepsFirst ? second : first);
    await cluster.settle(nodes, keepsFirst ? first : second);
    await cluster.start(keepsFirst ? OLD : WITHOUT_VERSION, ...nodes);
    await cluster.simulation.run(3000);
    t.strictSame(
      [await cluster.balances(), cluster.errors.size],
      [nodes.map(() => (keepsFirst ? -43 : 7)), 0],
    );
  }
});

/** The leader accepts an overdraft, and its last follower ends at once. The followers then start first, with `code`. */
async function restartedWithoutLeader(
  code: Code,
  seed: number,
  end: 'close' | 'crash',
  options: Partial<NodeOptions> = {},
): Promise<[Cluster, leader: SimNode]> {
  const cluster = new Cluster(OLD, seed, options);
  const [leader, first, second] = await cluster.roles();
  await cluster.send(['add', 0]);
  await cluster.stop(first);
  const close = (): Promise<unknown> =>
    new Promise((resolve) => second.run(() => resolve(second.raft!.close())));
  const overdraft = ['add', -50];
  const answer =
    end === 'crash'
      ? cluster.answerAndDie(second, overdraft)
      : cluster.done(cluster.simulation.client().send(overdraft).finally(close));
  assert.equal(await answer, -50);
  second.crash(false);
  await cluster.stop(leader);
  await cluster.start(code, first, second);
  return [cluster, leader];
}

t.test('a follower that closes right after an answer keeps it while the leader is down', async (t) => {
  for (const code of [WITHOUT_VERSION, TOO_EARLY]) {
    const [cluster, leader] = await restartedWithoutLeader(code, 3, 'close');
    t.equal(await cluster.send(['add', 70]), 20);
    await cluster.start(code, leader);
    t.strictSame([await cluster.balances(), cluster.errors.size], [[20, 20, 20], 0]);
  }
});

t.test('so does one that closes under load while the leader hands over to it', async (t) => {
  for (const seed of [13, 37]) {
    const cluster = new Cluster(OLD, seed);
    const { simulation } = cluster;
    const [leader, first, second] = await cluster.roles();
    const client = simulation.client({ timeoutMs: 500 });
    let told = 0;
    const withdraw = async (): Promise<never> => {
      for (;;) told = await client.send<number>(['add', -1]);
    };
    const load = withdraw().catch(String);
    await simulation.run(60);
    const closed: Promise<unknown>[] = [];
    for (const node of [first, leader, second]) {
      closed.push(new Promise((resolve) => node.run(() => resolve(node.raft!.close()))));
      await simulation.run(10);
    }
    await cluster.done(Promise.all([load, ...closed]));
    for (const node of simulation.nodes) node.crash(false);
    await cluster.start(TOO_EARLY, first, second);
    t.ok(told < 0 && Number(await cluster.send(['add', 1000])) <= 1000 + told);
  }
});

t.test('a leader that returns to another history is heard before a version begins', async (t) => {
  for (const seed of [3, 5, 6]) {
    const [cluster, leader] = await restartedWithoutLeader(TOO_EARLY, seed, 'crash');
    t.equal(await cluster.send(['add', 70]), 70);
    await cluster.start(TOO_EARLY, leader);
    t.match(cluster.errors.get(leader), { message: /have both answered/ });
  }
});

t.test('its successor yields only if its own answers hold, also while that leader is behind', async (t) => {
  for (const isContradicted of [true, false]) {
    const [cluster, leader] = await restartedWithoutLeader(WITHOUT_VERSION, 1, 'crash');
    const successor = cluster.simulation.leader!;
    const { lastIndex } = successor.core;
    await cluster.send(['add', isContradicted ? 70 : -1000]);
    // For a while, the leader that returns applies only the entries before that one.
    const limit = Object.getOwnPropertyDescriptor(AnswerCheck.prototype, 'limit')!;
    Object.defineProperty(AnswerCheck.prototype, 'limit', { get: () => lastIndex });
    await cluster.start(WITHOUT_VERSION, leader);
    Object.defineProperty(AnswerCheck.prototype, 'limit', limit);
    await cluster.simulation.run(1500);
    t.match(cluster.errors.get(successor), {
      message: isContradicted ? /have both answered/ : /gave a client a result/,
    });
    t.equal(cluster.errors.has(leader), isContradicted);
  }
});

t.test('both stop if the leader that returns reaches the third node before its successor', async (t) => {
  for (const seed of [1, 2]) {
    const [cluster, leader] = await restartedWithoutLeader(WITHOUT_VERSION, seed, 'crash');
    const { simulation } = cluster;
    const successor = simulation.leader!;
    t.equal(await cluster.send(['add', 70]), 70);
    await cluster.startApart(WITHOUT_VERSION, leader, successor);
    const message = /have both answered/;
    t.match([cluster.errors.get(leader), cluster.errors.get(successor)], [{ message }, { message }]);
  }
});

t.test('and if its successor hears of it from the third node while the two are apart', async (t) => {
  const [cluster, leader] = await restartedWithoutLeader(WITHOUT_VERSION, 1, 'crash');
  const { simulation } = cluster;
  const { network } = simulation;
  const successor = simulation.leader!;
  t.equal(await cluster.send(['add', 70]), 70);
  const { lastIndex } = successor.core;
  const applied = Object.getOwnPropertyDescriptor(AnswerCheck.prototype, 'applied')!;
  AnswerCheck.prototype.applied = function (index) {
    if (index === lastIndex) {
      network.cut(leader.id, successor.id);
      network.cut(successor.id, leader.id);
      network.breakPipes(leader.id, successor.id);
    }
    (applied.value as AnswerCheck['applied']).call(this, index);
  };
  leader.start();
  await simulation.run(500);
  Object.defineProperty(AnswerCheck.prototype, 'applied', applied);
  network.heal();
  await simulation.run(3000);
  const message = /have both answered/;
  t.match([cluster.errors.get(leader), cluster.errors.get(successor)], [{ message }, { message }]);
});

/** Writes until the nodes that run have dropped all entries that they have now. */
async function compact(cluster: Cluster): Promise<void> {
  const { simulation } = cluster;
  const next = simulation.leader!.core.lastIndex + 1;
  const client = simulation.client();
  for (let i = 0; simulation.nodes.some((node) => node.up && node.core.termAt(next) >= 0) || i === 0; i++) {
    assert.ok(i < 200, 'the log is compacted');
    await cluster.done(client.sendMany(Array.from({ length: 1000 }, () => ['add', 0])));
    await simulation.run(2000);
  }
}

t.test(
  'a leader that returns after the log was compacted refuses a snapshot of another history',
  async (t) => {
    for (const code of [WITHOUT_VERSION, TOO_EARLY, RIGHT]) {
      const [cluster, late] = await restartedWithoutLeader(code, 1, 'crash', { snapshotLogBytes: 65_536 });
      const { simulation, errors } = cluster;
      const others = simulation.nodes.filter((node) => node !== late);
      const balance = code === RIGHT ? 20 : 70;
      t.equal(await cluster.send(['add', 70]), balance);
      // More terms than are remembered.
      for (let i = 0; i < 20; i++) {
        await cluster.lead(others[i % 2]!);
        await cluster.send(['add', 0]);
      }
      await compact(cluster);
      await cluster.replace(code, ...others);
      const sender = simulation.leader!;
      await cluster.start(code, late);
      if (code !== RIGHT) {
        const message = new RegExp(`node ${late.id} gave a client a result.*cordwood recover`);
        t.match([errors.get(late), errors.get(sender)], [{ message }, { message }]);
        await cluster.start(code, late);
        t.match(errors.get(late), { message }, 'also after a restart');

        await t.rejects(cluster.settle(simulation.nodes, late), { message: /cordwood recover/ });
        await cluster.settle(simulation.nodes, sender);
        await cluster.start(code, late);
        t.ok(late.core.lastIndex < 20, 'it has kept its own state');
        await cluster.start(code, ...others);
      }
      await cluster.send(['add', 0]);
      await simulation.run(500);
      t.strictSame([await cluster.balances(), errors.size], [[balance, balance, balance], 0]);
      t.notOk(simulation.nodes.some(({ storage }) => storage.answers.exists('/answers/tails')));
    }
  },
);

interface Seats {
  readonly held: Collection<number>;
}

/** Version 2 lets reservations expire. Version 1 has no timers at all. */
const seats =
  (version: number): Code =>
  () =>
    defineMachine({
      name: 'seats',
      version,
      oldestVersion: 1,
      collections: { held: collection<number>() },
      commands: {
        hold: ({ held }, seat: string, { timeMs, revision }) => (held.set(seat, timeMs + 30), revision),
      },
      queries: { count: ({ held }) => held.size },
      ...(version > 1 && {
        dueMs: ({ held }: { readonly held: Pick<Seats['held'], 'size' | 'entries'> }) =>
          held.size === 0 ? null : Math.min(...[...held.entries()].map(([, endMs]) => endMs)),
        tick({ held }: Seats, meta: TickMeta) {
          for (const [seat, endMs] of [...held.entries()]) if (endMs <= meta.timeMs) held.delete(seat);
        },
      }),
    });

t.test('timers that come with a version begin with it, alone and beside the data types', async (t) => {
  for (const around of [(code: Code) => code, (code: Code) => () => builtInMachine({ parts: [code()] })]) {
    const upgrade = simulateUpgrade({
      from: around(seats(1)),
      to: around(seats(2)),
      seeds: 1,
      expectedErrors: ['TIMEOUT'],
      step: ({ client, rng }) => client.send(['hold', `${Math.floor(rng.next() * 9)}`]),
      async last({ client }) {
        // The run fails unless the timers release all seats.
        while ((await client.ask(['count'])) !== 0);
      },
    });
    await t.resolves(upgrade);
  }
});

t.test('holdVersion keeps the way back open until an operator activates the version', async (t) => {
  const cluster = new Cluster(seats(1), 1, { holdVersion: true });
  const nodes = await cluster.roles();
  const client = cluster.simulation.client();
  await cluster.replace(seats(2), ...nodes);
  await cluster.send(['hold', 'a']);
  await cluster.replace(seats(1), nodes[0]);
  t.strictSame([await cluster.done(client.ask(['count'])), cluster.errors.size], [1, 0]);
  await cluster.replace(seats(2), nodes[0]);
  t.match(await cluster.done(client.admin.activateFeatures()), { activated: { length: 3 } });
  await cluster.simulation.run(500);
  t.equal(await cluster.done(client.ask(['count'])), 0);
  await cluster.replace(seats(1), nodes[0]);
  t.match(cluster.errors.get(nodes[0]), { code: 'INCOMPATIBLE_VERSION' });

  const held = new Cluster(OLD, 1, { holdVersion: true });
  await held.replace(RIGHT, ...(await held.roles()));
  t.equal(await held.send(['add', -1]), -1, 'the new code runs as the old version');
});

t.test('an operator who activates before the leader is upgraded is told so', async (t) => {
  const cluster = new Cluster(seats(1), 1, { holdVersion: true });
  const [leader, ...followers] = await cluster.roles();
  const { admin } = cluster.simulation.client();
  const activate = (): Promise<unknown> =>
    cluster.done(admin.activateFeatures().catch((error: unknown) => error));
  await cluster.replace(seats(2), followers[0]);
  const message = `the leader, node ${leader.id}, runs an older version than node ${followers[0].id}`;
  t.match(await activate(), { code: 'UNSUPPORTED', message });
  await cluster.stop(followers[0]);
  await cluster.simulation.run(1000);
  t.match(await activate(), { activated: { length: 0 } }, 'a stopped node may return with any version');
  await cluster.start(seats(1), followers[0]);
  t.match(await activate(), { activated: { length: 0 } }, 'after a rollback, nothing is left to activate');
});

t.test('one member with holdVersion is enough, whoever leads', async (t) => {
  for (const holder of [1, 2]) {
    // The options are read once for each node, in the order of their ids.
    let id = 0;
    const cluster = new Cluster(OLD, 1, {
      get holdVersion() {
        return ++id === holder;
      },
    });
    await cluster.replace(RIGHT, ...(await cluster.roles()));
    t.equal(await cluster.send(['add', -1]), -1);
    await cluster.done(cluster.simulation.client().admin.activateFeatures());
    t.not(await cluster.send(['add', -5]), -6, 'until an operator activates the version');
  }
});

t.test("the order of an object's properties is no difference, in writes or in answers", async (t) => {
  const orders =
    (make: (id: string) => object): Code =>
    () =>
      defineMachine({
        name: 'orders',
        collections: { all: collection<object>() },
        commands: { put: ({ all }, id: string) => (all.set(id, make(id)), make(id)) },
      });
  const from = orders((id) => ({ id, items: [{ cents: 5, count: 1 }] }));
  const rollOut = (to: Code): Promise<unknown> =>
    simulateUpgrade({ from, to, seeds: 1, step: ({ client }) => client.send(['put', 'a']) });
  await t.resolves(rollOut(orders((id) => ({ items: [{ count: 1, cents: 5 }], id }))));
  await t.rejects(rollOut(orders((id) => ({ id, items: [{ cents: 1, count: 5 }] }))), /differs in key "a"/);
});
