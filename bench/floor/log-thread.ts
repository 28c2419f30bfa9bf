/**
 * The thread of a `Log`. It writes all batches that wait at once, through the product's disk: with `O_DIRECT` and `O_DSYNC`
 * where the file system honours them. The file is filled with zeros first, so that no write changes its size, and is
 * overwritten from its beginning when it is full.
 */
import { parentPort, workerData } from 'node:worker_threads';
import { withFile, writeFully } from '../../lib/log/disk/disk.ts';
import { NodeDisk } from '../../lib/log/disk/node-disk.ts';
import { sendDirectAck } from '../../lib/log/thread/direct-ack-socket.ts';
import { RingReader } from '../../lib/log/thread/thread-ring.ts';
import { ackOf, MAX_BATCH_BYTES } from './frames.ts';
import type { LogThreadData } from './log.ts';

const FILE_BYTES = 2 * MAX_BATCH_BYTES;
const FILL_BYTES = 1 << 20;

const { file, ring: memory, arena, acks } = workerData as LogThreadData;
const ring = new RingReader(memory);
const disk = new NodeDisk();
withFile(disk, disk.openDirect(file, 'create'), (fd) => {
  const zeros = new Uint8Array(FILL_BYTES);
  for (let at = 0; at < FILE_BYTES; at += FILL_BYTES) writeFully(disk, fd, [zeros], at);
  disk.datasync(fd);
});
const fd = disk.openDirect(file, 'write', true);
parentPort!.postMessage('open');

for (let position = 0; ; ring.sleep(Infinity)) {
  const first = ring.read();
  if (first === null) continue;
  let last = first;
  for (let next; (next = ring.read()) !== null;) last = next;
  const [number, batches] = [last[0]!, arena.subarray(first[1], last[2])];
  if (position + batches.length > FILE_BYTES) position = 0;
  position += writeFully(disk, fd, [batches], position);
  disk.datasync(fd);
  // The leader reads every ack at once, so this fails only if the leader has ended.
  const isAcked = acks !== null && sendDirectAck(acks, ackOf(number));
  ring.durable(number, isAcked ? number : 0, false);
}
