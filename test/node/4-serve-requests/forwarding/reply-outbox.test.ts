// @shares-process
import t from '../../../support/tap.ts';
import { StackOp } from '../../../../lib/data/stacks/operations.ts';
import { ReplyOutbox } from '../../../../lib/node/4-serve-requests/forwarding/reply-outbox.ts';
import type { Transport } from '../../../../lib/transport/transport.ts';
import { Lane, PeerKind, Status } from '../../../../protocol/constants.ts';
import { peerFrameKind } from '../../../../protocol/peer/peer-frame.ts';
import { until } from '../../../support/until.ts';
import { Caller } from '../../support/caller.ts';
import { NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { replacing } from '../../../support/replacing.ts';

t.test('a reply that the leader could not send follows when its data lane connects', async (t) => {
  const cluster: NodeCluster = await NodeCluster.start(t, 3, {
    through(id, transport) {
      let isConnecting = false;
      return replacing(transport, {
        send(to, lane, parts) {
          if (isConnecting || peerFrameKind(parts[0]!, 0) !== PeerKind.forwardReply)
            return transport.send(to, lane, parts);
          queueMicrotask(() => {
            isConnecting = true;
            cluster.inbox(id).onUp(to, Lane.data);
            isConnecting = false;
          });
          return false;
        },
      });
    },
  });
  // Every reply is refused at first, so retrying after an election cannot hide a lost reply.
  let attempts = 0;
  const { value } = await until('a forwarded command to succeed', async () => {
    const leader = await cluster.leader();
    const follower = cluster.nodes.find((node) => node !== leader)!;
    const answer = await new Caller(follower).command(StackOp.push, `stack ${attempts++}`, 'a');
    return answer.status === Status.ok ? answer : null;
  });
  t.equal(value, 1);
});

t.test('the newest replies that fit are sent once, in order, and only to their peer', async (t) => {
  const sent: string[] = [];
  const send: Transport['send'] = (peer, _lane, [frame]) => sent.push(`${frame![0]} to ${peer}`) > 0;
  const outbox = new ReplyOutbox({ transport: { send } as Transport });
  for (const [i, peer] of [2, 2, 3, 2].entries()) outbox.keep(peer, new Uint8Array(300_000).fill(i));
  outbox.keep(2, new Uint8Array(2 << 20));
  outbox.keep(4, new Uint8Array(1));
  outbox.discard(4);
  for (const peer of [2, 2, 3, 4]) outbox.sendTo(peer);
  t.strictSame(sent, ['1 to 2', '3 to 2', '2 to 3']);
});
