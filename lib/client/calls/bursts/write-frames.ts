import type { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { beginWrite, endFrame } from '../../../../protocol/client/client-codec.ts';
import type { Kind } from '../../../../protocol/constants.ts';
import type { Chunk, FrameStore } from '../frame-store.ts';

/** Frames that are one after the other in one chunk. */
export interface FrameRun {
  readonly chunk: Chunk;
  readonly start: number;
  /** Where each frame begins. */
  readonly offsets: number[];
  end: number;
}

/** The limits of a run. A frame that exceeds them by itself becomes a run of its own. */
export interface RunLimits {
  readonly frames: number;
  readonly bytes: number;
}

/**
 * Writes a frame for each item, in runs within the limits.
 *
 * @throws what `writeBody` throws; the runs then hold what was written before
 */
export function writeFrames<Item>(
  frames: FrameStore,
  kind: Kind,
  items: readonly Item[],
  limits: RunLimits,
  writeBody: (out: ByteWriter, item: Item) => void,
  runs: FrameRun[],
): void {
  let run: FrameRun | null = null;
  // The next frame is likely to be as large as the last one.
  let bytes = 0;
  for (const item of items) {
    const chunk = frames.chunkFor(bytes);
    const out = chunk.writer;
    const start = beginWrite(out, kind, 0);
    try {
      writeBody(out, item);
    } catch (error) {
      out.position = start;
      throw error;
    }
    endFrame(out, start);
    if (
      run === null ||
      run.chunk !== chunk ||
      run.offsets.length === limits.frames ||
      out.position - run.start > limits.bytes
    ) {
      run = { chunk, start, offsets: [], end: start };
      runs.push(run);
    }
    run.offsets.push(start);
    run.end = out.position;
    bytes = run.end - start;
  }
}

/** Frees the space of frames that will not be sent. */
export function discardFrames(frames: FrameStore, runs: readonly FrameRun[]): void {
  for (const { chunk, start } of runs.toReversed()) chunk.writer.position = start;
  frames.shed();
}
