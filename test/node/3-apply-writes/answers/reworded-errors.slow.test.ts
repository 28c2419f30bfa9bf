// @shares-process
// Below `FIXED_FAILURE_LEVEL`, a session stores an exception in the wording of the Node.js version that ran the command. At the
// session's limit, the length of that text decides whether the next command runs. The checks of answers protect that command.
import t from '../../../support/tap.ts';
import { FIXED_FAILURE_LEVEL } from '../../../../lib/machine/engine-levels.ts';
import {
  CLUSTER_FEATURES,
  ENGINE_LEVEL,
  engineFeature,
  engineLevelIn,
  supportedFeatures,
  withFeatures,
} from '../../../../lib/machine/features.ts';
import { collection, defineMachine } from '../../../../lib/machine/index.ts';
import { defaultSessionLimits } from '../../../../lib/machine/sessions/session-table.ts';
import { clientAddressOf } from '../../../../lib/testing/cluster/sim-network.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { Cluster, type Code } from './support/roll-out-cluster.ts';

const wording =
  (message: string): Code =>
  () =>
    defineMachine({
      name: 'bank',
      collections: { accounts: collection<number>() },
      commands: {
        fill: (_state, bytes: number) => new Uint8Array(bytes),
        parse() {
          throw new SyntaxError(message);
        },
        add({ accounts }, cents: number) {
          accounts.set('ann', (accounts.get('ann') ?? 0) + cents);
        },
      },
      queries: { balance: ({ accounts }) => accounts.get('ann') ?? 0 },
    });

const SHORT = wording("Expected property name or '}' in JSON at position 1");
const LONG = wording("Expected property name or '}' in JSON at position 1 (line 1 column 2)");
/** The stored refusal has 86 bytes in the short wording, and 104 in the long one. */
const ROOM_BYTES = 100;
const BINARY_HEADER_BYTES = 5;

async function clusterAt(level: number, code: Code): Promise<Cluster> {
  const features = [...supportedFeatures(code()), ...CLUSTER_FEATURES].map((feature) =>
    feature === engineFeature(ENGINE_LEVEL) ? engineFeature(level) : feature,
  );
  const cluster = new Cluster(code, 1, {}, features);
  const [leader] = await cluster.roles();
  // A leader activates only its own level or the baseline, so a lower one takes the entry that its release wrote.
  leader.run(() =>
    leader.core.proposeFeatures(withFeatures(leader.core.config.features ?? [], [engineFeature(level)])),
  );
  await cluster.roles();
  t.equal(engineLevelIn(leader.core.config.features), level);
  return cluster;
}

/** Sends a deposit of 100 behind responses that fill the session, or nearly so, and waits for its acknowledgement. */
async function depositAtLimit({ simulation }: Cluster): Promise<void> {
  const client = simulation.client({ addresses: [clientAddressOf(simulation.leader!.id)] });
  await simulation.settle(client.send(['add', 0]));
  const bytes = (defaultSessionLimits.maxSessionBytes - ROOM_BYTES) / 4 - BINARY_HEADER_BYTES;
  await simulation.settle(
    Promise.all([
      ...Array.from({ length: 4 }, () => client.send(['fill', bytes])),
      client.send(['parse']).catch(() => undefined),
      client.send(['add', 100]),
    ]),
  );
  await simulation.run(1000);
}

function crashAll({ simulation: { nodes } }: Cluster): void {
  for (const node of nodes) node.crash(false);
}

const codesOf = ({ errors }: Cluster): string[] =>
  [...errors.values()].map((error) => (CordwoodError.is(error) ? error.code : error.message));

for (const [change, before, after] of [
  ['longer', SHORT, LONG],
  ['shorter', LONG, SHORT],
] as const) {
  t.test(`after an orderly stop, nodes with a ${change} wording have the deposit`, async (t) => {
    const cluster = await clusterAt(FIXED_FAILURE_LEVEL - 1, before);
    await depositAtLimit(cluster);
    await cluster.replace(after, ...cluster.simulation.nodes);
    t.strictSame([await cluster.balances(), codesOf(cluster)], [[100, 100, 100], []]);
  });

  t.test(`after a crash, a replay with a ${change} wording stops, and keeps the deposit`, async (t) => {
    const cluster = await clusterAt(FIXED_FAILURE_LEVEL - 1, before);
    const { nodes } = cluster.simulation;
    await depositAtLimit(cluster);
    crashAll(cluster);
    await cluster.start(after, ...nodes);
    t.strictSame(
      codesOf(cluster),
      nodes.map(() => 'INCOMPATIBLE_VERSION'),
    );
    await cluster.start(before, ...nodes);
    await cluster.replace(after, ...nodes);
    t.strictSame([await cluster.balances(), codesOf(cluster)], [[100, 100, 100], []]);
  });

  t.test(`after activation, a replay with a ${change} wording has the deposit`, async (t) => {
    const cluster = await clusterAt(ENGINE_LEVEL, before);
    await depositAtLimit(cluster);
    crashAll(cluster);
    await cluster.start(after, ...cluster.simulation.nodes);
    t.strictSame([await cluster.balances(), codesOf(cluster)], [[100, 100, 100], []]);
  });
}

t.test('followers with a longer wording take the state of the leader that has answered', async (t) => {
  const cluster = await clusterAt(FIXED_FAILURE_LEVEL - 1, SHORT);
  await cluster.replace(LONG, ...cluster.simulation.followers);
  await depositAtLimit(cluster);
  await cluster.simulation.run(2000);
  t.strictSame([await cluster.balances(), codesOf(cluster)], [[100, 100, 100], []]);
});
