import { createHash } from 'node:crypto';
import { systemRuntime, yieldToIo } from '../util/runtime.ts';

/** Hashing or encrypting this much takes well under a millisecond. */
const SLICE_BYTES = 256 << 10;

/**
 * Passes `bytes` to `use` in slices, and lets requests in between. Web Crypto would use another thread, but it copies its
 * input and output into memory that the runtime does not count and frees late, which takes a busy node beyond its limit.
 */
export async function inSlices(bytes: Uint8Array, use: (slice: Uint8Array) => void): Promise<void> {
  for (let at = 0; at < bytes.length; at += SLICE_BYTES) {
    if (at > 0) await yieldToIo(systemRuntime);
    use(bytes.subarray(at, at + SLICE_BYTES));
  }
}

export async function sha256InSlices(bytes: Uint8Array): Promise<Buffer> {
  const hash = createHash('sha256');
  await inSlices(bytes, (slice) => void hash.update(slice));
  return hash.digest();
}
