import type { SnapshotReader } from '../../log/log-store.ts';
import type { Runtime } from '../../util/runtime.ts';

/** Small, because a machine works on a whole piece at once. */
const READ_BYTES = 1 << 18;

/**
 * Yields the content of a snapshot, piece by piece, and lets the node do other work after each. It is not enough to
 * await the next piece: it has often arrived already, and as long as there are messages of the log thread, the event
 * loop processes nothing else.
 */
export async function* readAll(reader: SnapshotReader, runtime: Runtime): AsyncGenerator<Uint8Array> {
  const { sizeBytes } = reader.snapshot;
  let next = reader.read(0, READ_BYTES);
  for (let offset = 0; offset < sizeBytes;) {
    const piece = await next;
    offset += piece.length;
    // Read ahead while the caller works on this piece. If the caller fails, nothing awaits the piece that was read
    // ahead.
    next = reader.read(offset, READ_BYTES);
    next.catch(() => undefined);
    yield piece;
    await new Promise<void>((resolve) => {
      runtime.defer(resolve);
    });
  }
}
