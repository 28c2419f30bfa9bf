// @shares-process
import t from '../../../support/tap.ts';
import type { CordwoodError } from '../../../../protocol/errors.ts';
import { Client } from '../../../../lib/built-in/client.ts';
import { collection, CommandError, defineMachine, type StateMachine } from '../../../../lib/machine/index.ts';
import { faultErrors } from '../../../../lib/testing/expected-errors.ts';
import { clientAddressOf } from '../../../../lib/testing/cluster/sim-network.ts';
import { simulateUpgrade, type UpgradeActor } from '../../../../lib/testing/simulate-upgrade.ts';
import { type Shop, shop } from '../../../machine/defined/shop.ts';
import { SimulatedCluster } from '../../../support/cluster/simulated-cluster.ts';
import { INTERNALS } from '../../../../lib/node/8-api/requests/internals.ts';

/** Three simulated nodes, each with a machine that a test can replace. */
async function cluster(make: (id: number) => StateMachine) {
  const makers = new Map<number, () => StateMachine>();
  const simulation = new SimulatedCluster({ machine: (id) => makers.get(id)?.() ?? make(id) });
  const client: Client = simulation.client();
  await simulation.run(1000);
  return {
    simulation,
    client,
    calls: client.for<Shop>(),
    async restart(id: number, machine: () => StateMachine) {
      simulation.node(id)!.crash(false);
      makers.set(id, machine);
      simulation.node(id)!.start();
      await simulation.run(1000);
    },
    /** Resolves to the result of a call, or to the code and the outcome of its error. */
    async outcome(call: Promise<unknown>) {
      const settled = call.catch(
        (error: unknown) => `${(error as CordwoodError).code} ${(error as CordwoodError).outcome}`,
      );
      await simulation.run(500);
      return settled;
    },
  };
}

const REFUSED = 'BAD_COMMAND not_applied';

t.test('a correction and a new command begin when the last node has them, whoever leads', async (t) => {
  const { simulation, calls, restart, outcome } = await cluster(() => shop(1));
  const both = async (): Promise<unknown[]> => [
    await outcome(calls.send('order', { id: 'a', cents: 5 })),
    await outcome(calls.send('refund', 'a')),
  ];
  await restart(1, () => shop(2));
  await restart(2, () => shop(2));
  t.strictSame(await both(), [REFUSED, REFUSED]);
  simulation.node(3)!.crash(false);
  await simulation.run(2000);
  t.strictSame(await both(), [REFUSED, REFUSED], 'also while only new code runs');
  t.equal(await outcome(calls.send('order', { id: 'b', cents: 5, coupon: { cents: 1 } })), null);
  await restart(3, () => shop(2));
  t.strictSame(await both(), [null, true]);
  t.ok(simulation.leader!.raft!.members().features.includes('version:2'));
  t.ok(
    simulation.nodes.every(({ core }) => core.prevIndex > 2),
    'a node that joins gets no entry of the old version',
  );
});

t.test('if two versions differ too early, the node that has answered stays', async (t) => {
  const { simulation, calls, restart } = await cluster(() => shop(1));
  const leader = simulation.leader!;
  for (const { id } of simulation.nodes) if (id !== leader.id) await restart(id, () => shop(2, false));
  const rafts = simulation.nodes.map(({ raft }) => raft!);
  const refused = calls
    .send('order', { id: 'a', cents: 5 })
    .catch((error: unknown) => (error as CordwoodError).code);
  const message = new RegExp(
    `code of node ${leader.id}.*the command "order" .* differs in key "a" of "orders"`,
  );
  await t.rejects(simulation.run(500), { code: 'STATE_DIVERGED', message });
  t.equal(await refused, 'BAD_COMMAND');
  t.equal(rafts[leader.id - 1]!.failure, null, 'although the other two are a majority');
});

t.test(
  'a node whose new code differs over entries that it has missed takes the state of the leader',
  async (t) => {
    const { simulation, calls, restart, outcome } = await cluster(() => shop(1));
    const follower = simulation.followers[0]!;
    follower.crash(false);
    t.equal(await outcome(calls.send('order', { id: 'a', cents: 5 })), REFUSED);
    const read = simulation.client({
      addresses: [clientAddressOf(follower.id)],
      preferLeader: false,
      timeoutMs: 9000,
    });
    const seen = read.for<Shop>().ask('cents', 'a');
    await restart(follower.id, () => shop(2, false));
    await simulation.run(2000);
    t.equal(await seen, null, 'it has served nothing meanwhile');
    t.equal(await outcome(calls.send('order', { id: 'b', cents: 5, coupon: { cents: 1 } })), null);
    for (const { id } of simulation.nodes) if (id !== follower.id) await restart(id, () => shop(2));
    await simulation.run(1000);
    t.equal(await outcome(calls.ask('cents', 'a')), null);
    t.equal(new Set(simulation.nodes.map(({ raft }) => raft![INTERNALS].state.hash())).size, 1);
  },
);

t.test('three replicas that all differ keep running, and say so after a single command', async (t) => {
  const storing = (id: number): StateMachine =>
    defineMachine({
      name: 'ids',
      collections: { all: collection() },
      commands: { put: ({ all }) => void all.set('k', `of node ${id}`) },
    });
  const { simulation, client, outcome } = await cluster(storing);
  await outcome(client.send('put'));
  await simulation.run(2000);
  for (const { raft } of simulation.nodes)
    t.match(
      raft!.explain().findings.find(({ code }) => code === 'ANSWERS_DIFFER'),
      { message: /"put".*key "k"/ },
    );
  for (const { raft } of simulation.followers)
    t.match(JSON.stringify(raft!.explain().findings), /no two nodes agree.*backup at the leader/);
  t.ok(simulation.nodes.every(({ raft }) => raft!.metrics().integrity!.answersDiffer));

  const leader = simulation.leader!;
  const backUp = async (): Promise<string> => {
    const pieces: Uint8Array[] = [];
    for await (const piece of await leader.raft!.backup()) pieces.push(piece);
    return Buffer.concat(pieces).toString('latin1');
  };
  t.match(await outcome(backUp()), `of node ${leader.id}`, 'that backup has what the leader has answered');
});

t.test('replicas that store different values name the command and the key', async (t) => {
  const billing = (id: number): StateMachine =>
    defineMachine({
      name: 'billing',
      collections: { invoices: collection<string>() },
      commands: {
        bill({ invoices }, key: string) {
          invoices.set('last', key);
          invoices.set(key, key === '2' && id === 3 ? 'odd' : 'usual');
        },
      },
    });
  const { client, outcome } = await cluster(billing);
  const bill = async (): Promise<void> => {
    for (let i = 0; i < 10; i++) await outcome(client.send(['bill', `${i}`]));
  };
  const message = /those of 2 other nodes .* the command "bill" .* differs in key "2" of "invoices"/;
  await t.rejects(bill(), { code: 'STATE_DIVERGED', message });
});

const step = ({ client, rng }: UpgradeActor): Promise<unknown> => {
  const calls = client.for<Shop>();
  const id = `${Math.floor(rng.next() * 9)}`;
  if (rng.next() < 0.2) return calls.send('refund', id);
  return calls.send('order', rng.next() < 0.5 ? { id, cents: 5 } : { id, cents: 5, coupon: { cents: 1 } });
};

t.test(
  'simulateUpgrade accepts code that waits for its version, and names the command of other code',
  async (t) => {
    const from = (): Shop => shop(1);
    const last = ({ client }: UpgradeActor): Promise<unknown> => client.for<Shop>().send('refund', '1');
    // Version 1 fails for an order without a coupon.
    const expectedExceptions = (_: unknown, callback: string): boolean => callback === 'commands.order';
    t.strictSame(
      await simulateUpgrade({
        from,
        to: () => shop(2),
        step,
        last,
        expectedExceptions,
        seeds: 3,
        expectedErrors: [...faultErrors, 'BAD_COMMAND'],
      }),
      { seeds: 3 },
    );
    await t.rejects(simulateUpgrade({ from, to: () => shop(2, false), step, expectedExceptions }), {
      message: /seed 1: .*the command "order" .* differs in key "\d" of "orders".*meta\.version/,
    });
    await t.rejects(simulateUpgrade({ from, to: from, step: async () => undefined }), {
      message: /sent no command/,
    });
  },
);

const REFUSING: Record<string, (version: number, refuse: () => never) => StateMachine> = {
  collections: (version, place) =>
    defineMachine({
      name: 'm',
      version,
      oldestVersion: 1,
      collections: { a: collection() },
      commands: { place },
    }),
  'one value': (version, apply) =>
    defineMachine({ name: 'm', version, oldestVersion: 1, initial: () => ({}), apply, query: apply }),
};

for (const [form, make] of Object.entries(REFUSING))
  t.test(`replicas compare the reason of a refusal, and not its message: ${form}`, async (t) => {
    const machine = (version: number, message: string, reason: string) => () =>
      make(version, () => {
        throw new CommandError(message, { reason });
      });
    /** Upgrades both followers, and resolves to the code of one refusal, and the number of states after it. */
    const upgraded = async (message: string, reason: string): Promise<unknown[]> => {
      const { simulation, client, restart, outcome } = await cluster(machine(1, 'No.', 'duplicate'));
      for (const { id } of simulation.followers) await restart(id, machine(2, message, reason));
      const refusal = await outcome(client.send(['place']));
      return [refusal, new Set(simulation.nodes.map(({ raft }) => raft![INTERNALS].state.answersHash)).size];
    };
    // The header of this str contains the byte of the separator.
    const message = 'x'.repeat(0x11f - '\x1fduplicate'.length);
    t.strictSame(await upgraded(message, 'duplicate'), [REFUSED, 1]);
    await t.rejects(upgraded('No.', 'dup'), {
      code: 'STATE_DIVERGED',
      message: /differs in its refusal with the reason "dup"/,
    });
  });
