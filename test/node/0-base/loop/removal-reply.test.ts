// @shares-process
import t from '../../../support/tap.ts';
import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { encodeCommand } from '../../../../protocol/client/client-codec.ts';
import { Status } from '../../../../protocol/constants.ts';
import { Replies } from '../../../../lib/node/0-base/loop/replies.ts';

t.test('a reason from before a removal does not replace the message of that removal', async (t) => {
  const replies = new Replies(1);
  replies.whyNoLeader = () => 'an election is under way';
  const frame = new ByteWriter();
  encodeCommand(frame, 1, 0, 0, 0, Uint8Array.of(0));
  const refusal = (message: string, code?: 'NODE_REMOVED'): string => {
    const out = new ByteWriter();
    replies.refuseRun(
      frame.buffer,
      0,
      frame.position,
      { out, flush: () => undefined },
      Status.noLeader,
      message,
      code,
    );
    return Buffer.from(out.take()).toString('latin1');
  };
  t.match(refusal('no leader is known'), 'an election is under way');
  t.match(refusal('this node was removed', 'NODE_REMOVED'), 'this node was removed');
});
