// @shares-process
import t from '../../support/tap.ts';
import { Status } from '../../../protocol/constants.ts';
import { StackOp } from '../../../lib/data/stacks/operations.ts';
import { Caller } from '../support/caller.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { ask, pushValues } from '../support/stack-values.ts';

t.test('a disconnected client gets no answers to earlier requests, but all to later ones', async (t) => {
  const cluster = await NodeCluster.start(t, 3);
  await pushValues(cluster, 0, 1);
  // One of them leads, the others pass commands on.
  for (const node of cluster.nodes) {
    await ask(node, StackOp.size);
    const caller = new Caller(node);
    void caller.command(StackOp.push, 's', 'before');
    void caller.query(StackOp.top, 's');
    node.detach(caller);
    // In the same batch, and with the same query.
    const answers = [caller.command(StackOp.push, 's', 'after'), caller.query(StackOp.top, 's')];
    for (const { status } of await Promise.all(answers)) t.equal(status, Status.ok);
    t.equal(caller.waiting, 2, 'what it asked before');
    t.equal((await caller.command(StackOp.pop, 's')).value, 'after');
    t.equal((await caller.command(StackOp.pop, 's')).value, 'before', 'it may run all the same');
  }
});
