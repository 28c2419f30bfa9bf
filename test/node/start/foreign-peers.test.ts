// @shares-process
import t from '../../support/tap.ts';
import { compareClusters, ForeignPeers } from '../../../lib/node/start/connect-peers.ts';
import { bootstrapOf } from '../../../lib/node/0-base/options/options.ts';
import type { Introduction } from '../../../protocol/peer/introduction.ts';

function introduction(nodeId: number, list: string, over: Partial<Introduction> = {}): Introduction {
  const members = list.split(',').map((peerAddress, i) => ({ id: i + 1, peerAddress }));
  return {
    clusterId: list,
    nodeId,
    incarnation: `data-${nodeId}`,
    peerAddress: members[nodeId - 1]!.peerAddress,
    clientAddress: `client-${nodeId}:1`,
    empty: false,
    config: bootstrapOf(members),
    configIndex: 0,
    lastIndex: 0,
    ...over,
  };
}

t.test('two different lists are shown', async (t) => {
  const message = compareClusters(introduction(1, 'localhost:1,b:1'), introduction(2, 'a:1,b:1'));
  t.match(message, 'lists differ (node 2: a:1,b:1; node 1: localhost:1,b:1)');
  t.match(message, 'Start them with the same list');
});

t.test('if a list has grown, either node explains how to add the new one', async (t) => {
  const running = introduction(1, 'a:1', { lastIndex: 7 });
  const fresh = introduction(2, 'a:1,b:1');
  for (const message of [compareClusters(running, fresh), compareClusters(fresh, running)])
    t.match(message, /start it with --join .* cordwood member add 2 b:1 --addr client-1:1$/);
  // The field is optional.
  const silent = { ...running, lastIndex: undefined } as unknown as Introduction;
  t.match(compareClusters(fresh, silent), 'Start them with the same list');
});

t.test('nodes with the same list but different clusters are recognised', async (t) => {
  const other = introduction(2, 'a:1,b:1', { clusterId: 'restored' });
  t.match(compareClusters(introduction(1, 'A:1,b:1'), other), /same members .*\): their --cluster-name/);
  const running = introduction(1, 'A:1,b:1', { lastIndex: 7 });
  for (const message of [compareClusters(running, other), compareClusters(other, running)])
    t.match(message, /node 2 has started with an empty directory.* cordwood member replace 2/);
});

t.test('a peer is asked who it is, and without an answer its message is shown', async (t) => {
  const told: unknown[] = [];
  let answer: Introduction | null = null;
  const foreign = new ForeignPeers({
    introduce: () => (answer === null ? Promise.reject(new Error('down')) : Promise.resolve(answer)),
    own: () => introduction(1, 'a:1,b:1'),
    tell: (...what) => told.push(what),
  });
  const refusal = { code: 'WRONG_CLUSTER', message: 'x is not y' };
  await foreign.refused(2, refusal);
  t.strictSame(told, [[2, 'WRONG_CLUSTER', 'x is not y']]);
  answer = introduction(2, 'c:1,b:1');
  await Promise.all([foreign.refused(2, refusal), foreign.refused(2, refusal)]);
  await foreign.refused(2, refusal);
  t.equal(told.length, 2, 'each thing is told once');
  t.match(foreign.explain(2, refusal), { code: 'WRONG_CLUSTER', message: /lists differ/ });
  t.strictSame(foreign.explain(3, refusal), refusal);
});
