/**
 * Large buffers that their owners no longer need, for reuse in this thread. V8 counts each new one towards its next full
 * collection, so a stream of large values would otherwise cause several such collections a second.
 */
import { Buffer } from 'node:buffer';
import type { ByteWriter } from './byte-writer.ts';

const MIN_SPARE_BYTES = 32 << 10;
const MAX_TOTAL_BYTES = 32 << 20;

/** Tests set this global, so that any use of a released buffer gives wrong bytes, and not only after a reuse. */
const OVERWRITES_RELEASED = Symbol.for('cordwood.overwritesReleasedBuffers');

interface Spares {
  readonly bySize: Map<number, Buffer[]>;
  bytes: number;
}

/** Weak, so that a process that has become idle or short of memory loses its spares in the next full collection. */
let kept: WeakRef<Spares> | undefined;

/** Returns a buffer with arbitrary content that has at least `bytes`, and less than twice as many. */
export function takeBuffer(bytes: number): Buffer {
  if (bytes < MIN_SPARE_BYTES || bytes > MAX_TOTAL_BYTES) return Buffer.allocUnsafeSlow(bytes);
  const size = 1 << (32 - Math.clz32(bytes - 1));
  const spares = kept?.deref();
  const spare = spares?.bySize.get(size)?.pop();
  if (spare === undefined) return Buffer.allocUnsafeSlow(size);
  spares!.bytes -= size;
  return spare;
}

/** Called for memory that may be reused from now on. See `OVERWRITES_RELEASED`. */
export function overwriteInTests(buffer: Buffer): void {
  if (OVERWRITES_RELEASED in globalThis) buffer.fill(0xc1);
}

/** Offers a buffer for reuse. The caller must be its only owner: nothing may read it any more, not even a socket. */
export function releaseBuffer(buffer: Buffer): void {
  overwriteInTests(buffer);
  const size = buffer.length;
  if (size < MIN_SPARE_BYTES || size > MAX_TOTAL_BYTES / 2 || (size & (size - 1)) !== 0) return;
  let spares = kept?.deref();
  if (spares === undefined) kept = new WeakRef((spares = { bySize: new Map(), bytes: 0 }));
  if (spares.bytes + size > MAX_TOTAL_BYTES) {
    // Otherwise sizes that are no longer needed would exclude the others.
    spares.bySize.clear();
    spares.bytes = 0;
  }
  const sameSize = spares.bySize.get(size);
  if (sameSize === undefined) spares.bySize.set(size, [buffer]);
  else sameSize.push(buffer);
  spares.bytes += size;
}

/** Offers a writer's buffer for reuse, as `releaseBuffer` does, and continues with an empty one of `bytes`. */
export function shrinkWriter(writer: ByteWriter, bytes: number): void {
  const { buffer } = writer;
  writer.leave(bytes);
  releaseBuffer(buffer);
}
