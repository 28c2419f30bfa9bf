import { copyOf } from '../../../../protocol/byte-writer.ts';
import { frameFlags } from '../../../../protocol/client/client-codec.ts';
import { ReadLevel, type Status } from '../../../../protocol/constants.ts';
import type { ErrorCode } from '../../../../protocol/errors.ts';
import { QueryReader } from '../../../bytes/paging/query-reader.ts';
import type { ReplicatedState } from '../../../machine/sessions/replicated-state.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import { LARGE_ANSWER_BYTES, type Recipient, recipientOf, type Sink } from '../../0-base/loop/replies.ts';

/**
 * After this many runs, or this many fetched bytes, a query reads its remaining pages synchronously, so that
 * it is sure to finish.
 */
const MAX_RUNS = 1000;
const MAX_FETCHED_BYTES = 16 << 20;
/** The number of queries that may fetch pages concurrently. */
const AT_ONCE = 2;

interface ColdQuery {
  readonly frame: Uint8Array;
  readonly recipient: Recipient;
  /** Null until its turn has come. */
  reader: QueryReader | null;
  runs: number;
  isFetching: boolean;
  /** Whether its sink has reserved the memory for the answer. */
  readonly hasMemory: boolean;
}

/**
 * Runs queries so that a scan of data on disk delays nobody else. Such a query is interrupted, and run again when its pages
 * have been read in the background. So is a query whose sink has no memory for its answer yet. Answering a query later than necessary is always correct.
 */
export class ColdQueries {
  /** Size of the queries that wait here. */
  bytes = 0;
  readonly #deps: Pick<CommonDeps, 'replies' | 'wake'>;
  #waiting: ColdQuery[] = [];
  /** Queries whose sinks wait for memory. They are no work for the node, so `bytes` does not count them. */
  readonly #unadmitted = new Set<ColdQuery>();
  /** For the first runs of all queries. */
  #reader: QueryReader | null = null;

  constructor(deps: Pick<CommonDeps, 'replies' | 'wake'>) {
    this.#deps = deps;
  }

  /** Answers a query into `sink`, now or in a later `serve`. Returns how many bytes it has produced, kept or not. */
  answer(state: ReplicatedState, bytes: Uint8Array, start: number, end: number, sink: Sink): number {
    const { position } = sink.out;
    if (!this.tryAnswer(state, bytes, start, end, sink)) this.#add(queryOf(bytes, start, end, sink, false));
    const answerBytes = sink.out.position - position;
    this.offer(bytes, start, end, sink, position);
    return answerBytes;
  }

  /** Offers the answer at `position` of `sink.out` to the sink. If it has no memory for it, the query is answered later. */
  offer(bytes: Uint8Array, start: number, end: number, sink: Sink, position: number): void {
    const answerBytes = sink.out.position - position;
    if (answerBytes <= LARGE_ANSWER_BYTES || sink.admitsAnswer === undefined) return;
    const query = queryOf(bytes, start, end, sink, true);
    const answerAgain = (): void => {
      if (this.#unadmitted.delete(query)) this.#add(query);
    };
    const isLocal = frameFlags(bytes, start) === ReadLevel.local;
    if (!sink.admitsAnswer(answerBytes, isLocal, answerAgain)) this.#unadmitted.add(query);
  }

  #add(query: ColdQuery): void {
    this.#waiting.push(query);
    this.bytes += query.frame.length;
    this.#deps.wake();
  }

  /** Returns false, and writes nothing, if the query would keep the node waiting. */
  tryAnswer(state: ReplicatedState, bytes: Uint8Array, start: number, end: number, sink: Sink): boolean {
    const { files } = state.pager;
    if (files === null || files.liveBytes === 0) {
      state.query(bytes, start, end, sink.out);
      return true;
    }
    return run(state, (this.#reader ??= new QueryReader(files)), bytes, start, end, sink);
  }

  /** Called while the state may be read. Returns whether a query waits for its client. */
  serve(state: ReplicatedState): boolean {
    if (this.#waiting.length === 0) return false;
    const { replies, wake } = this.#deps;
    const ended = new Set<ColdQuery>();
    let [active, isStalled] = [0, false];
    for (const query of this.#waiting) {
      const {
        frame,
        recipient: { sink },
      } = query;
      if (sink === null) ended.add(query);
      else if (sink.full === true && !query.hasMemory) {
        // A client that does not read its answers must hold neither one of the `AT_ONCE` places nor fetched
        // pages.
        if (!query.isFetching) query.reader = null;
        isStalled = true;
      } else if (query.hasMemory && query.runs === 0 && this.tryAnswer(state, frame, 0, frame.length, sink)) {
        replies.touch(sink);
        ended.add(query);
      } else if (active++ < AT_ONCE && !query.isFetching) {
        const { position } = sink.out;
        const reader = (query.reader ??= new QueryReader(state.pager.files!));
        reader.run = ++query.runs < MAX_RUNS && reader.fetchedBytes < MAX_FETCHED_BYTES ? 'again' : 'last';
        if (run(state, reader, frame, 0, frame.length, sink)) {
          if (!query.hasMemory) this.offer(frame, 0, frame.length, sink, position);
          replies.touch(sink);
          ended.add(query);
          continue;
        }
        query.isFetching = true;
        void reader.fetching!.then(() => {
          query.isFetching = false;
          wake();
        });
      }
    }
    if (ended.size === 0) return isStalled;
    this.#waiting = this.#waiting.filter((query) => !ended.has(query));
    for (const { frame } of ended) this.bytes -= frame.length;
    wake();
    return isStalled;
  }

  refuseAll(status: Status, message: string, code?: ErrorCode): void {
    this.bytes = 0;
    for (const { frame, recipient } of [...this.#waiting.splice(0), ...this.#unadmitted])
      if (recipient.sink !== null)
        this.#deps.replies.refuseRun(frame, 0, frame.length, recipient.sink, status, message, code);
    this.#unadmitted.clear();
  }
}

function queryOf(bytes: Uint8Array, start: number, end: number, sink: Sink, hasMemory: boolean): ColdQuery {
  const frame = copyOf(bytes, start, end);
  return { frame, recipient: recipientOf(sink), reader: null, runs: 0, isFetching: false, hasMemory };
}

function run(
  state: ReplicatedState,
  reader: QueryReader,
  bytes: Uint8Array,
  start: number,
  end: number,
  { out }: Sink,
): boolean {
  const { position } = out;
  reader.begin();
  state.pager.reader = reader;
  try {
    state.query(bytes, start, end, out);
  } finally {
    state.pager.reader = null;
  }
  if (reader.isInterrupted) out.position = position;
  return !reader.isInterrupted;
}
