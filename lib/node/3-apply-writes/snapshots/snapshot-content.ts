import { messageOf } from '../../../../protocol/errors.ts';
import type { Checkpoint } from '../../../bytes/paging/checkpoint.ts';
import type { Index, SnapshotMeta } from '../../../core/types.ts';
import type { SnapshotReader, SnapshotStore, StoredSnapshot } from '../../../log/log-store.ts';
import { discardViews, releaseAndWait } from '../../../machine/shared/release-views.ts';
import type { SnapshotView } from '../../../machine/state-machine.ts';
import { pause, type Runtime, yieldToIo } from '../../../util/runtime.ts';
import { borrowChunks, pendingRead } from '../../../machine/shared/snapshot-chunks.ts';

/** Small, because a machine works on a whole piece at once. */
const READ_BYTES = 1 << 18;
/** For so long, a piece that the disk does not deliver is tried again. A restore that breaks off stops the node. */
const MAX_RETRY_MS = 5000;
const RETRY_MS = 100;
const CANCEL_CHECK_MS = 250;
/** Larger syncs are faster, and smaller ones delay the log less. */
const SYNC_BLOCKS_IN_A_HURRY = 8;
/** The CPU time for passing one chunk to the snapshot thread, however small it is. */
const CHUNK_MS = 0.05;

/**
 * Yields the content of a snapshot, piece by piece, and lets the node do other work after each. It is not enough to
 * await the next piece: it has often arrived already, and as long as there are messages of the log thread, the event
 * loop processes nothing else.
 */
export async function* readAll(reader: SnapshotReader, runtime: Runtime): AsyncGenerator<Uint8Array> {
  const { sizeBytes } = reader.snapshot;
  let next = reader.read(0, READ_BYTES);
  for (let offset = 0; offset < sizeBytes;) {
    const piece = await next.catch((error: unknown) => readAgain(reader, offset, runtime, error));
    offset += piece.length;
    // Read ahead while the caller works on this piece. If the caller fails, nothing awaits the piece that was read
    // ahead.
    if (offset < sizeBytes) next = reader.read(offset, READ_BYTES);
    next.catch(() => undefined);
    yield piece;
    await yieldToIo(runtime);
  }
}

async function readAgain(
  reader: SnapshotReader,
  offset: number,
  runtime: Runtime,
  failure: unknown,
): Promise<Uint8Array> {
  const untilMs = runtime.now() + MAX_RETRY_MS;
  // An error of another thread has the system's code only in its message.
  while (/\bEIO\b/.test(messageOf(failure)) && runtime.now() < untilMs) {
    await pause(runtime, RETRY_MS);
    try {
      return await reader.read(offset, READ_BYTES);
    } catch (error) {
      failure = error;
    }
  }
  throw failure;
}

/** Passes the content of the newest snapshot to `restore`. Resolves to its index; to 0 if there is none. */
export async function readNewest(
  snapshots: SnapshotStore,
  runtime: Runtime,
  restore: (pieces: AsyncIterable<Uint8Array>, snapshot: StoredSnapshot) => Promise<void>,
): Promise<Index> {
  const { latest } = snapshots;
  if (latest === null) return 0;
  const reader = await snapshots.open(latest);
  try {
    await restore(readAll(reader, runtime), reader.snapshot);
  } finally {
    await reader.close();
  }
  return latest.meta.index;
}

/** Waits briefly for an asynchronous chunk, so that the caller can notice a cancellation even if the machine hangs. */
export function arrivesSoon(pending: Promise<void>, runtime: Runtime): Promise<boolean> {
  return new Promise((resolve) => {
    const cancelTimer = runtime.timer(CANCEL_CHECK_MS, () => resolve(false));
    void pending.then(() => {
      cancelTimer();
      resolve(true);
    });
  });
}

/** A snapshot that has been written but does not count yet. It keeps its page files until one of its methods is called. */
export interface DraftSnapshot {
  readonly index: Index;
  /** How long it took to produce the chunks and pass them on, without waiting for the disk or for other work. */
  readonly encodingMs: number;
  commit(): Promise<unknown>;
  abort(): Promise<void>;
}

interface Writing {
  readonly runtime: Runtime;
  /** Asked before each piece. */
  readonly isCancelled?: () => boolean;
  /** Called with the time for which the machine has blocked the event loop to produce a chunk. */
  readonly onStep?: (tookMs: number) => void;
  /** The snapshot fails if one asynchronous chunk takes longer than this. Default: no limit. */
  readonly chunkTimeoutMs?: number | undefined;
  /** The snapshot must not count before this resolves. */
  readonly after?: Promise<void>;
  /** For a view that refers to page files. */
  readonly checkpoint?: Checkpoint | undefined;
  /** If there is no hurry: returns how long to pause after a step of the checkpoint. */
  readonly pauseMs?: ((savedBytes: number) => number) | undefined;
}

/**
 * Writes `view` as a snapshot, and releases it. The view is immutable, so the node continues between the pieces.
 * Resolves to false if the snapshot was cancelled.
 */
export async function writeSnapshot(...args: Parameters<typeof draftSnapshot>): Promise<boolean> {
  const draft = await draftSnapshot(...args);
  await draft?.commit();
  return draft !== null;
}

/** Like `writeSnapshot`, without the last step. Resolves to null if the snapshot was cancelled. */
export async function draftSnapshot(
  snapshots: SnapshotStore,
  meta: SnapshotMeta,
  view: SnapshotView,
  { runtime, isCancelled, onStep, chunkTimeoutMs = Infinity, after, checkpoint, pauseMs }: Writing,
): Promise<DraftSnapshot | null> {
  const unpin = (): void => checkpoint?.release();
  let draft: DraftSnapshot | null = null;
  let isReleased = false;
  try {
    const writer = await snapshots.create(meta);
    let encodingMs = 0;
    let resumedMs = runtime.now();
    let stepMs = resumedMs;
    try {
      for (const chunk of borrowChunks(view)) {
        onStep?.(runtime.now() - stepMs);
        const pending = pendingRead(chunk);
        while (pending !== undefined && isCancelled?.() !== true && !(await arrivesSoon(pending, runtime)))
          if (runtime.now() - resumedMs > chunkTimeoutMs)
            throw new Error(`the state machine produced no snapshot chunk for ${chunkTimeoutMs} ms`);
        if (isCancelled?.() === true) {
          await writer.abort();
          return null;
        }
        stepMs = runtime.now();
        if (pending !== undefined) continue;
        encodingMs += runtime.now() - resumedMs + CHUNK_MS;
        if (chunk.length > 0) await writer.write(chunk);
        if (checkpoint !== undefined)
          await checkpoint.catchUp(pauseMs === undefined ? SYNC_BLOCKS_IN_A_HURRY : 1);
        const forMs = pauseMs?.(checkpoint?.savedBytes ?? 0) ?? 0;
        await (forMs > 0 ? pause(runtime, forMs) : yieldToIo(runtime));
        stepMs = resumedMs = runtime.now();
      }
      if (after !== undefined) await after;
      const pages = checkpoint && (await checkpoint.finish());
      isReleased = true;
      const releasing = releaseAndWait([view], runtime);
      if (releasing !== undefined) await releasing;
      if ((pages !== undefined || releasing !== undefined) && isCancelled?.() === true) {
        await writer.abort();
        return null;
      }
      const abort = (): Promise<void> => writer.abort().finally(unpin);
      const commit = (): Promise<void> =>
        writer.commit(undefined, pages).then(unpin, async (error: unknown) => {
          await abort();
          throw error;
        });
      return (draft = { index: meta.index, encodingMs, commit, abort });
    } catch (error) {
      await writer.abort();
      throw error;
    }
  } finally {
    if (!isReleased) discardViews([view]);
    if (draft === null) unpin();
  }
}
