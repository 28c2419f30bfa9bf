import { RECORD_HEADER_BYTES } from '../../../../protocol/constants.ts';
import { decodeConfig } from '../../../../protocol/peer/config-codec.ts';
import {
  recordBodyBytes,
  recordBytes,
  recordKind,
  recordTerm,
  recordTimeMs,
} from '../../../../protocol/record.ts';
import { EntryKind, type Index, type Term } from '../../../core/types.ts';
import type { LogSlice, LogStore } from '../../../log/log-store.ts';
import type { ReplicatedState } from '../../../machine/sessions/replicated-state.ts';
import type { ReplyRun } from '../../../machine/sessions/response-frame.ts';
import { restorationIn } from '../../../machine/sessions/restoration.ts';
import type { Runtime } from '../../../util/runtime.ts';
import type { AnswerRecorder } from '../../0-base/opened/answer-recorder.ts';
import type { BatchSize } from '../../2-batch-writes/batcher.ts';
import type { EntryCache } from '../../2-batch-writes/entry-cache.ts';
import type { Proposals } from '../../2-batch-writes/pipeline.ts';
import type { Replies } from '../../0-base/loop/replies.ts';
import type { OpenedNode } from '../../0-base/opened/opened-node.ts';

/**
 * A turn applies no further entry after this many bytes or milliseconds, so that heartbeats and requests never wait
 * long. Bytes alone would not do: 1 MiB may be 5,000 commands, which take a node that has just started 80 ms, because
 * V8 has not compiled their code yet.
 */
const MAX_TURN_BYTES = 1 << 20;
export const MAX_TURN_MS = 5;
/** Small enough that applying can begin soon: while one piece is applied, the next is read. */
const READ_BYTES = 1 << 20;
/** Memory for one piece, including what lies between the entries. */
const MEMORY_BYTES: number = READ_BYTES + (READ_BYTES >> 1);

const NO_RUNS: readonly never[] = [];

export interface ApplierDeps {
  readonly state: ReplicatedState;
  readonly log: LogStore;
  readonly replies: Replies;
  readonly runtime: Pick<Runtime, 'now'>;
  readonly cache: EntryCache;
  readonly proposals: Proposals;
  /** Learns how long batches take. */
  readonly batchSize: BatchSize;
  /** Called for each entry that has been applied. */
  onApplied(index: Index): void;
  /** Null if the machine needs none. */
  readonly answerRecorder: AnswerRecorder | null;
  /** Bytes of log that were applied while the node started. */
  readonly replayedBytes?: number;
  /** How long that took. */
  readonly opened: Pick<OpenedNode, 'replayedMs'>;
  readonly wake: () => void;
  readonly failed: (error: Error) => void;
}

/** Applies committed entries in order, from memory if they are there and otherwise from disk. */
export class Applier {
  /** How long applying has taken since the node started, and how often it has waited for a page. */
  busyMs: number;
  reads = 0;
  /** The number of entries that `busyMs` covers. */
  appliedEntries: number;
  readonly #deps: ApplierDeps;
  #applied: Index;
  /** When the last entry had been applied, or the turn began. */
  #appliedMs = 0;
  /** Records that were read from disk and are not applied yet, from `#sliceAt` on. */
  #slice: Uint8Array | null = null;
  #sliceAt = 0;
  /** The records that follow `#slice`, read while it is applied. */
  #ahead: LogSlice | null = null;
  #reading = false;
  /** Memory of a piece that has been applied. It is used for the piece after the next. */
  #spare: Uint8Array | null = null;
  #generation = 0;
  #appliedBytes: number;
  #resetAtBytes = 0;

  constructor(deps: ApplierDeps) {
    this.#deps = deps;
    // The replay at startup may have stopped at a bad page, in the middle of an entry. If that entry counted
    // as applied, peers would supply the page as it is after the entry.
    this.#applied = deps.state.appliedIndex - (deps.state.pager.lost ? 1 : 0);
    this.#appliedBytes = deps.replayedBytes ?? 0;
    this.busyMs = deps.opened.replayedMs;
    this.appliedEntries =
      this.busyMs === 0 ? 0 : this.#applied - (deps.log.snapshots.latest?.meta.index ?? 0);
  }

  /** Unlike the state's own index, this follows a leader's snapshot only once the core has installed it, too. */
  get applied(): Index {
    return this.#applied;
  }

  /** `appliedBytes` when a snapshot last replaced the state. */
  get resetAtBytes(): number {
    return this.#resetAtBytes;
  }

  /** Bytes of log applied since the node started. They decide when a snapshot is due. */
  get appliedBytes(): number {
    return this.#appliedBytes;
  }

  /** Applies what is committed, as far as one turn allows. */
  advance(commit: Index): void {
    if (this.#applied >= commit) return;
    const { pager } = this.#deps.state;
    const { reads } = pager;
    try {
      this.#advance(commit);
    } catch (error) {
      // The repair of the page starts in this turn.
      if (pager.lost === null) throw error;
    } finally {
      this.reads += pager.reads - reads;
      this.#deps.answerRecorder?.flush();
    }
  }

  #advance(commit: Index): void {
    const { cache, runtime, state, wake } = this.#deps;
    this.#appliedMs = runtime.now();
    const untilMs = this.#appliedMs + MAX_TURN_MS;
    let bytes = 0;
    while (this.#applied < commit) {
      // The pager causes a turn when the disk has caught up.
      if (state.pager.isBehind) return;
      if (bytes >= MAX_TURN_BYTES || this.#appliedMs >= untilMs) {
        wake();
        return;
      }
      const index = this.#applied + 1;
      if (this.#slice === null && this.#ahead !== null) this.#applyReadAhead(index, commit);
      if (this.#slice !== null) {
        bytes += this.#applyRecord(index, this.#slice, this.#sliceAt);
        this.#sliceAt += recordBytes(recordBodyBytes(this.#slice, this.#sliceAt));
        if (this.#sliceAt >= this.#slice.length) this.#endSlice(this.#slice);
        continue;
      }
      const record = cache.get(index);
      if (record === undefined) {
        this.#read(index, commit);
        return;
      }
      bytes += this.#applyRecord(index, record.slab.bytes, record.offset);
    }
  }

  /** Starts again after `applied`, because a snapshot has replaced the state. */
  reset(applied: Index): void {
    this.#applied = applied;
    this.#resetAtBytes = this.#appliedBytes;
    this.#slice = null;
    this.#ahead = null;
    this.#spare = null;
    this.#generation++;
  }

  /** Starts to apply the slice that was read ahead, while the disk continues with the next one. */
  #applyReadAhead(index: Index, commit: Index): void {
    const { first, last, bytes } = this.#ahead!;
    this.#ahead = null;
    if (first !== index) return;
    this.#slice = bytes;
    this.#sliceAt = 0;
    if (last >= commit || this.#deps.cache.get(last + 1) !== undefined) return;
    this.#spare ??= new Uint8Array(new SharedArrayBuffer(MEMORY_BYTES));
    this.#read(last + 1, commit);
  }

  /**
   * Keeps the memory of an applied piece if there is more to read. Two pieces of shared memory then take turns, however
   * much there is.
   */
  #endSlice({ buffer }: Uint8Array): void {
    this.#slice = null;
    const isWanted = this.#ahead !== null || this.#reading;
    this.#spare = isWanted && buffer instanceof SharedArrayBuffer ? new Uint8Array(buffer) : null;
  }

  #applyRecord(index: Index, bytes: Uint8Array, at: number): number {
    const { answerRecorder, batchSize, proposals, replies, runtime, state } = this.#deps;
    if (state.doubts.isWatching && !this.#wasStored(index, recordTerm(bytes, at)))
      state.doubts.stopWatching();
    const bodyBytes = recordBodyBytes(bytes, at);
    const runs = recordKind(bytes, at) === EntryKind.batch ? proposals.removeRuns(index) : NO_RUNS;
    try {
      if (answerRecorder)
        answerRecorder.run(index, recordTerm(bytes, at), runs.length > 0, () =>
          applyRecord(state, index, bytes, at, runs),
        );
      else applyRecord(state, index, bytes, at, runs);
    } finally {
      // Do this after a failure, too, because all clients in `runs` have been answered.
      for (const { sink } of runs) if (sink !== null) replies.touch(sink);
    }
    this.#applied = index;
    this.appliedEntries++;
    this.#deps.onApplied(index);
    this.#appliedBytes += RECORD_HEADER_BYTES + bodyBytes;
    const nowMs = runtime.now();
    batchSize.applied(bodyBytes, nowMs - this.#appliedMs);
    this.busyMs += nowMs - this.#appliedMs;
    this.#appliedMs = nowMs;
    return bodyBytes;
  }

  /** Whether the entry was in the log when the node started. */
  #wasStored(index: Index, term: Term): boolean {
    const { lastIndex, termRuns } = this.#deps.log.recovery;
    return index <= lastIndex && term <= (termRuns.at(-1)?.term ?? 0);
  }

  #read(from: Index, to: Index): void {
    if (this.#reading) return;
    const { cache, failed, log, wake } = this.#deps;
    this.#reading = true;
    const generation = this.#generation;
    const into = this.#spare;
    this.#spare = null;
    // Records that are still in memory may not be on disk yet.
    log.read(from, Math.min(to, cache.first - 1), READ_BYTES, into).then(
      (slice) => {
        this.#reading = false;
        if (generation === this.#generation) this.#ahead = slice;
        wake();
      },
      (error: unknown) => {
        this.#reading = false;
        // A snapshot that came meanwhile may have replaced the entries that were to be read.
        if (generation === this.#generation) failed(error as Error);
        else wake();
      },
    );
  }
}

/** Applies the entry whose record begins at `at`. The answers of a batch go to `runs`. */
export function applyRecord(
  state: ReplicatedState,
  index: Index,
  bytes: Uint8Array,
  at: number,
  runs: readonly ReplyRun[],
): void {
  const kind = recordKind(bytes, at);
  const meta = { index, timeMs: recordTimeMs(bytes, at), revision: 0 };
  const body = at + RECORD_HEADER_BYTES;
  const end = body + recordBodyBytes(bytes, at);
  if (kind === EntryKind.batch) state.applyBatch(bytes, body, end, meta, runs);
  else if (kind === EntryKind.config) state.applyConfig(meta, decodeConfig(bytes, body, end).features ?? []);
  else {
    if (index === 1 && end > body) state.numberByClock();
    const restoration = restorationIn(bytes, body, end);
    if (restoration === 0) state.applyEmpty(meta, true);
    else state.applyRestoration(meta, restoration);
  }
}
