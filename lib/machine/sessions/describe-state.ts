import { ChunkReader } from '../../bytes/chunk-reader.ts';
import { readBlocks } from '../shared/snapshot-stream.ts';
import { readHead } from './state-snapshot.ts';

/** Describes the state in a snapshot. */
export interface StateDescription {
  readonly machine: string;
  readonly version: number;
  readonly appliedIndex: number;
  /** The cluster's clock. */
  readonly timeMs: number;
  readonly sessions: number;
  /** Number of idempotency keys whose answers are kept. */
  readonly keys: number;
}

/**
 * Reads the state in `chunks` to its end, verifies each of its checksums, and describes it, whichever machine it
 * belongs to. Throws `SNAPSHOT_DAMAGED`.
 */
export async function describeState(chunks: AsyncIterable<Uint8Array>): Promise<StateDescription> {
  const reader = new ChunkReader(readBlocks(chunks));
  try {
    const { machine, version, appliedIndex, timeMs, sessions, keyed } = await readHead(reader);
    while (!(await reader.atEnd())) reader.at = reader.end;
    return { machine, version, appliedIndex, timeMs, sessions, keys: keyed };
  } finally {
    await reader.close();
  }
}
