/**
 * A process whose connections push without a limit: each writes as long as its socket accepts data, and waits for no
 * answer. It ends when its parent stops it, or after the given time.
 *
 * The stack is dropped after every thousand values, because a growing state would hide how much memory the backlog
 * uses.
 */
import { connect } from 'node:net';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeCommand, encodePreamble } from '../../../protocol/client/client-codec.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { parseAddress } from '../../../protocol/address.ts';
import { StackOp } from '../../../lib/data/stacks/operations.ts';

export interface FloodJob {
  readonly addresses: readonly string[];
  readonly connections: number;
  readonly maxMs: number;
}

/** Sent once a second. */
export interface FloodReport {
  readonly type: 'flood';
  readonly open: number;
  readonly sentCalls: number;
}

const PUSHES = 1_000;
const REPORT_MS = 1_000;

process.once('message', (job: FloodJob) => {
  flood(job);
});
process.on('disconnect', () => process.exit());

function flood({ addresses, connections, maxMs }: FloodJob): void {
  let open = 0;
  let sentCalls = 0;
  // Shared by all connections, because creating a thousand of them would take seconds.
  const round = oneRound('flood');
  for (let i = 0; i < connections; i++) {
    const socket = connect({ ...parseAddress(addresses[i % addresses.length]!), noDelay: true });
    const write = (): void => {
      do sentCalls += PUSHES + 1;
      while (socket.write(round));
    };
    socket.on('connect', () => {
      open++;
      socket.write(encodePreamble());
      write();
    });
    // Deferred, because a socket that accepts whole megabytes would keep the thread from serving the others.
    socket.on('drain', () => setImmediate(write));
    socket.on('data', () => {});
    socket.on('error', () => {});
    socket.on('close', () => open--);
  }
  setInterval(() => {
    const report: FloodReport = { type: 'flood', open, sentCalls };
    process.send?.(report);
  }, REPORT_MS);
  setTimeout(() => process.exit(), maxMs);
}

/** Returns the frames of many pushes, and of a command that drops their stack. */
function oneRound(stack: string): Uint8Array {
  const out = new ByteWriter();
  const push = encodeValue([StackOp.push, stack, 'value']);
  for (let i = 1; i <= PUSHES; i++) encodeCommand(out, i, 0, 0, 0, push);
  encodeCommand(out, PUSHES + 1, 0, 0, 0, encodeValue([StackOp.drop, stack]));
  return out.take();
}
