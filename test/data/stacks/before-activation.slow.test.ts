// @shares-process
import t from '../../support/tap.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import type { RaftNode } from '../../../lib/built-in/node.ts';
import { Client } from '../../../lib/built-in/client.ts';
import { StackOp } from '../../../lib/data/stacks/operations.ts';
import { StackMachine } from '../../../lib/data/stacks/state/stack-machine.ts';
import { TransactionOp } from '../../../lib/data/transactions/operations.ts';
import { TransactionPart } from '../../../lib/data/transactions/state/transaction-part.ts';
import { MapOp } from '../../../lib/data/maps/operations.ts';
import { MapPart } from '../../../lib/data/maps/state/map-part.ts';
import { combine } from '../../../lib/machine/combined/combine.ts';
import { startServer } from '../../../lib/server/index.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { RespClient } from '../../server/resp/support/resp-client.ts';
import type { Ending } from '../../support/ending.ts';

async function redisClientOf(t: Ending, node: RaftNode): Promise<RespClient> {
  const server = await startServer({ node, listen: { port: 0 } });
  const client = new RespClient(server.port);
  t.teardown(() => {
    client.socket.destroy();
    return server.close();
  });
  return client;
}

const PIPELINE = ['LPUSH s a b c', 'LTRIM s 0 1', 'LMOVE s t LEFT LEFT', 'LPUSH s d', 'LRANGE s 0 -1'];
const REPLIES = ':3 +OK $1 c :2 *2 $1 d $1 b';

/** Three upgraded nodes whose stacks are still at level 3. */
async function upgradedCluster(t: Ending): Promise<NodeCluster> {
  const machineOf = () => Object.assign(new StackMachine(), { features: ['release-2', 'level:3'] });
  const cluster = await NodeCluster.start(t, 3, { machineOf });
  await (await cluster.leader()).ready();
  cluster.machineOf = () => new StackMachine();
  for (const id of [1, 2, 3]) await cluster.stop(id);
  const nodes = await Promise.all([1, 2, 3].map((id) => cluster.startNode(id)));
  await Promise.all(nodes.map((node) => node.ready()));
  return cluster;
}

const finalizations = ({ logs }: NodeCluster) =>
  logs.filter(({ level, code }) => level === 'warn' && code === 'UPGRADE_FINALIZED');

t.test('the command that finalizes an upgrade is named once, without its values', async (t) => {
  const cluster = await upgradedCluster(t);
  await using client = Client.local(await cluster.leader());
  await client.stack('s').push(1);
  t.strictSame(finalizations(cluster), []);
  t.strictSame([await client.stack('secret').trim(1), await client.stack('s').clear()], [0, 1]);
  t.match(finalizations(cluster), [
    {
      fields: { needsOperator: true },
      message: /^the command "trim" needs level:4, .*rollback .* no longer possible/,
    },
  ]);
});

t.test('no Redis command finalizes an upgrade', async (t) => {
  const cluster = await upgradedCluster(t);
  const nodes = cluster.nodes;
  const leader = await cluster.leader();
  const redis = await redisClientOf(
    t,
    nodes.find((node) => node !== leader)!,
  );

  await redis.say('LPUSH s a b c');
  for (const command of ['LTRIM s 0 0', 'LMOVE s t LEFT LEFT', 'BLMOVE s t LEFT LEFT 0'])
    t.match(await redis.say(command), /^-UNSUPPORTED .*cordwood activate/, command);
  t.equal(await redis.say('LPOP s', 'LINDEX s -1', 'LRANGE s 0 0', 'DEL s'), '$1 c $1 a *1 $1 b :1');
  t.ok(leader.members().features.includes('level:3'));

  const client = Client.local(leader);
  t.teardown(() => client.close());
  await client.admin.activateFeatures();
  t.equal(await redis.say('LTRIM s 0 0', ...PIPELINE), `+OK ${REPLIES}`);
  t.strictSame(finalizations(cluster), [], 'an operator who activates needs no warning');
});

t.test('the Redis commands wait for the first leader of a new cluster', async (t) => {
  const asPart = () => combine({ name: 'own', parts: [new StackMachine()] });
  for (const machineOf of [builtInMachine, asPart]) {
    const cluster = await NodeCluster.start(t, 3, { machineOf });
    const redis = await redisClientOf(t, cluster.node(2));
    t.equal(await redis.say('LTRIM s 0 0', ...PIPELINE), `+OK ${REPLIES}`);
  }
});

t.test('only a step on a stack makes a transaction ask for the level of trims', async (t) => {
  const newerPart = Object.assign(new MapPart(), { levelOf: () => 9 });
  const transactions = new TransactionPart();
  combine({ name: 'stack', base: new StackMachine(), parts: [newerPart, transactions] });
  transactions.activate('level:3');
  const levelOf = (step: unknown[]): number => {
    const bytes = encodeValue([TransactionOp.commit, [], [step]]);
    return transactions.levelOf(bytes, 0, bytes.length);
  };
  t.equal(levelOf([StackOp.trim, 's', 1]), 4);
  t.equal(levelOf([StackOp.push, 's', 1]), 2);
  t.equal(levelOf([MapOp.put, 'm', 'k', 1]), 2);
});
