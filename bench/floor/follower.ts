import { DirectAckSocket } from '../../lib/log/thread/direct-ack-socket.ts';
import { FRAME_HEADER_BYTES } from '../../protocol/constants.ts';
import { ackOf, checkBatches, endOf } from './frames.ts';
import type { LeaderPorts } from './leader.ts';
import { Log } from './log.ts';
import { dial, readFrames } from './sockets.ts';
import { ValueStack } from './value-stack.ts';

/** Connects to the leader, and from then on stores its batches. The main thread reads them, and the log thread sends the acks. */
export async function follow(file: string, ports: LeaderPorts): Promise<void> {
  const acks = await dial(ports.acks);
  const direct = DirectAckSocket.of(acks);
  direct?.lend();
  const log = await Log.open(file, direct && { memory: direct.memory, fd: direct.fd });
  const stack = new ValueStack();
  let last = 0;
  readFrames(await dial(ports.batches), (bytes, start, end) => {
    const number = (last = checkBatches(bytes, start, end, last));
    log.append(bytes, start, end, number);
    // Where a socket cannot be lent, as on Windows, the product also sends its acks from the main thread.
    if (direct === null) void log.untilDurable(number).then(() => acks.write(ackOf(number)));
    // Without elections, no batch is ever replaced, so it need not be committed first.
    for (let at = start; at < end; at = endOf(bytes, at))
      stack.apply(bytes, at + FRAME_HEADER_BYTES, endOf(bytes, at), null);
  });
}
