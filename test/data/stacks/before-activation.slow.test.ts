// @shares-process
import { strictEqual } from 'node:assert';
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
import { Queues } from '../../../lib/data/queues/operations.ts';
import { combine } from '../../../lib/machine/combined/combine.ts';
import { startServer } from '../../../lib/server.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { AS_OBJECTS, writeRequest } from '../../../lib/machine/shared/operation-codec.ts';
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

const OLD_LEVELS: Readonly<Record<string, string>> = {
  'level:4': 'level:3',
  'queue.level:7': 'queue.level:6',
};

/** Three upgraded nodes. The stored level of their stacks is below the baseline, and that of their queues is the baseline. */
async function upgradedCluster(t: Ending): Promise<NodeCluster> {
  const features = builtInMachine().features!.map((feature) => OLD_LEVELS[feature] ?? feature);
  const machineOf = () => Object.assign(builtInMachine(), { features });
  const cluster = await NodeCluster.start(t, 3, { machineOf });
  await (await cluster.leader()).ready();
  strictEqual(levelsOf(await cluster.leader()), 'level:3 queue.level:6');
  cluster.machineOf = builtInMachine;
  for (const id of [1, 2, 3]) await cluster.stop(id);
  const nodes = await Promise.all([1, 2, 3].map((id) => cluster.startNode(id)));
  await Promise.all(nodes.map((node) => node.ready()));
  return cluster;
}

const levelsOf = (node: RaftNode): string =>
  node
    .members()
    .features.filter((feature) => /^(queue\.)?level:/.test(feature))
    .toSorted()
    .join(' ');

const finalizations = ({ logs }: NodeCluster) =>
  logs.filter(({ level, code }) => level === 'warn' && code === 'UPGRADE_FINALIZED');

t.test('the command that finalizes an upgrade is named once, without its values', async (t) => {
  const cluster = await upgradedCluster(t);
  await using client = Client.local(await cluster.leader());
  await client.stack('s').push(1);
  t.strictSame([await client.stack('s').trim(1), finalizations(cluster)], [0, []]);
  const pauseForRestore = async (name: string): Promise<unknown> => {
    await client.queue(name).push('secret');
    const out = new ByteWriter();
    writeRequest(out, Queues.pause, { name, ofRestore: true }, AS_OBJECTS);
    return client.command(out.buffer.subarray(0, out.position));
  };
  await pauseForRestore('secret');
  await pauseForRestore('q');
  t.equal(finalizations(cluster).length, 1);
  t.match(finalizations(cluster), [
    {
      fields: { needsOperator: true },
      message: /^the command "[a-z. ]*pause" needs queue\.level:7, .*rollback .* no longer possible/,
    },
  ]);
  t.notMatch(JSON.stringify(finalizations(cluster)), /secret/);
});

t.test('no Redis command finalizes an upgrade', async (t) => {
  const cluster = await upgradedCluster(t);
  const leader = await cluster.leader();
  const redis = await redisClientOf(
    t,
    cluster.nodes.find((node) => node !== leader)!,
  );

  t.equal(await redis.say('LTRIM s 0 0', ...PIPELINE), `+OK ${REPLIES}`);
  t.equal(await redis.say('BLMOVE s t LEFT LEFT 0', 'DEL s'), '$1 d :1');
  t.match(await redis.say('MAP PUT m k v'), /^:\d+$/);
  t.equal(levelsOf(leader), 'level:4 queue.level:6');

  await using client = Client.local(leader);
  await client.admin.activateFeatures();
  t.equal(levelsOf(leader), 'level:4 queue.level:7');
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
