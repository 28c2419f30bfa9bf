import { open } from 'node:fs/promises';
import type { PageRange } from '../../bytes/paging/page-device.ts';
import { pageFilePath } from './page-directory.ts';

/** Half of libuv's threads. The others are left to the program around the node. */
const AT_ONCE = 2;

/** See `PageDevice.readLater`. It does not use the page thread, where a command's read would wait behind these. */
export async function readLater(dataPath: string, ranges: readonly PageRange[]): Promise<Uint8Array[]> {
  const found: Uint8Array[] = ranges.map(() => new Uint8Array(0));
  const readFile = async (first: number, end: number): Promise<void> => {
    const handle = await open(pageFilePath(dataPath, ranges[first]!.file), 'r');
    try {
      for (let i = first; i < end; i++) {
        const { position, length } = ranges[i]!;
        const { buffer, bytesRead } = await handle.read(Buffer.allocUnsafe(length), 0, length, position);
        found[i] = buffer.subarray(0, bytesRead);
      }
    } finally {
      await handle.close();
    }
  };
  let next = 0;
  const work = async (): Promise<void> => {
    while (next < ranges.length) {
      const first = next;
      while (ranges[next]?.file === ranges[first]!.file && next - first < ranges.length / AT_ONCE) next++;
      // Whoever needs these bytes reads them again, and finds out what is wrong.
      await readFile(first, next).catch(() => undefined);
    }
  };
  await Promise.all(Array.from({ length: AT_ONCE }, work));
  return found;
}
