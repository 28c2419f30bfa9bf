// @shares-process
import t from '../../support/tap.ts';
import { encodeCommand } from '../../../protocol/client/client-codec.ts';
import { Status } from '../../../protocol/constants.ts';
import { StackOp } from '../../../lib/data/stacks/operations.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { until } from '../../support/until.ts';
import { Caller } from '../support/caller.ts';
import { FAST_ELECTIONS, NodeCluster } from '../../support/cluster/node-cluster.ts';

const COUNT = 20;

// A frame between peers has 16 MiB and a little more.
for (const where of ['the leader', 'a follower'] as const) {
  t.test(`more data than fits into a frame, sent to ${where} at once, does no harm`, async (t) => {
    const cluster = await NodeCluster.start(t, 3, FAST_ELECTIONS);
    const leader = await cluster.settled();
    const node = where === 'the leader' ? leader : cluster.nodes.find((other) => other !== leader)!;
    const caller = new Caller(node);
    const body = encodeValue([StackOp.push, 'a', new Uint8Array(1 << 20)]);
    const answers = await Promise.all(
      caller.sendTogether(COUNT, (out, id) => {
        encodeCommand(out, id, 0, 0, 0, body);
      }),
    );
    // Where all nodes share one busy processor another may come to lead meanwhile.
    const excused: readonly number[] = [Status.noLeader, Status.unknown];
    const done = answers.filter(({ status }) => !excused.includes(status));
    t.ok(done.every(({ status }) => status === Status.ok));
    // A push whose answer was lost may have run: it leaves a gap. Without one these are the numbers from 1 to COUNT.
    const sizes = done.map(({ value }) => value as number);
    t.ok(
      sizes.every((size, i) => size > (sizes[i - 1] ?? 0) && size <= COUNT),
      `in the order they were sent: ${sizes.join()}`,
    );
    const { pushes } = await until('it to answer', async () => {
      const { status, value } = await caller.query(StackOp.size, 'a');
      if (status === Status.notFound) return { pushes: 0 };
      return status === Status.ok ? { pushes: value as number } : null;
    });
    t.ok(
      pushes >= done.length && pushes <= COUNT,
      `${pushes} pushes of ${COUNT} are there, ${done.length} were acknowledged`,
    );
  });
}
