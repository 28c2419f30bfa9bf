import type { RaftNode } from '../../../lib/built-in/node.ts';
import { StackOp } from '../../../lib/data/stacks/operations.ts';
import { Status } from '../../../protocol/constants.ts';
import type { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { until } from '../../support/until.ts';
import { Caller } from './caller.ts';

/**
 * Pushes `value FROM` up to, but not including, `value TO` on the stack `s`, each exactly once. Nodes with short timers
 * may elect a second leader right after the first. The top of the stack then shows whether an unknown outcome took place.
 */
export async function pushValues(cluster: NodeCluster, from: number, to: number): Promise<void> {
  for (let i = from; i < to; i++) {
    await until(`push ${i} to be done`, () => pushed(cluster, `value ${i}`));
  }
}

/** Whether one push was done; false if it certainly was not. */
async function pushed(cluster: NodeCluster, text: string): Promise<boolean> {
  const { status, value } = await new Caller(await cluster.leader()).command(StackOp.push, 's', text);
  if (status === Status.ok) return true;
  if (status === Status.noLeader) return false;
  if (status === Status.unknown) return (await top(cluster)) === text;
  throw new Error(`push of ${text}: status ${status}, ${JSON.stringify(value)}`);
}

/** What is on top of the stack; null if nothing is. That second leader may be lost as well before it answers. */
async function top(cluster: NodeCluster): Promise<unknown> {
  const { status, value } = await until('an answer of a leader', async () => {
    const answer = await new Caller(await cluster.leader()).query(StackOp.top, 's');
    return answer.status === Status.noLeader ? null : answer;
  });
  if (status === Status.ok) return value;
  if (status === Status.notFound || status === Status.empty) return null;
  throw new Error(`the top: status ${status}, ${JSON.stringify(value)}`);
}

/**
 * What a node answers to a read of the stack, once it serves. The leader may notice only now that this node lacks
 * something: then it refuses until it is whole.
 */
export async function ask(node: RaftNode, op: number): Promise<unknown> {
  for (;;) {
    await until('the node to serve', () => node.leader !== null && node.status().quarantine === null);
    const { status, value } = await new Caller(node).query(op, 's');
    if (status === Status.ok) return value;
    if (status !== Status.noLeader) throw new Error(`status ${status}`);
  }
}
