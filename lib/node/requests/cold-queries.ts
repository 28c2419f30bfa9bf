import { copyOf } from '../../../protocol/byte-writer.ts';
import type { Status } from '../../../protocol/constants.ts';
import type { ErrorCode } from '../../../protocol/errors.ts';
import { QueryReader } from '../../bytes/paging/query-reader.ts';
import type { ReplicatedState } from '../../machine/sessions/replicated-state.ts';
import type { CommonDeps } from '../common-deps.ts';
import { type Recipient, recipientOf, type Sink } from '../loop/replies.ts';

/** After so many runs, or with so much fetched, a query lets the node wait for the rest: it must end. */
const MAX_RUNS = 1000;
const MAX_FETCHED_BYTES = 16 << 20;
/** So many fetch at a time. */
const AT_ONCE = 2;

interface ColdQuery {
  readonly frame: Uint8Array;
  readonly recipient: Recipient;
  /** Null until its turn has come. */
  reader: QueryReader | null;
  runs: number;
  isFetching: boolean;
}

/**
 * Runs queries so that a scan of data on disk delays nobody else. Such a query is interrupted, and run again when its pages
 * have been read in the background. Answering a query later than necessary is always correct.
 */
export class ColdQueries {
  /** Size of the queries that wait here. */
  bytes = 0;
  readonly #deps: Pick<CommonDeps, 'replies' | 'wake'>;
  #waiting: ColdQuery[] = [];
  /** For the first runs of all queries. */
  #reader: QueryReader | null = null;

  constructor(deps: Pick<CommonDeps, 'replies' | 'wake'>) {
    this.#deps = deps;
  }

  /** Answers a query into `sink`, now or in a later `serve`. */
  answer(state: ReplicatedState, bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    if (this.tryAnswer(state, bytes, start, end, sink)) return;
    const frame = copyOf(bytes, start, end);
    this.#waiting.push({ frame, recipient: recipientOf(sink), reader: null, runs: 0, isFetching: false });
    this.bytes += frame.length;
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

  /** Called in each turn in which the state may be read. Returns whether a query waits for its client. */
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
      else if (sink.full === true) {
        // A client that does not read must hold neither a place nor memory.
        if (!query.isFetching) query.reader = null;
        isStalled = true;
      } else if (active++ < AT_ONCE && !query.isFetching) {
        const reader = (query.reader ??= new QueryReader(state.pager.files!));
        reader.run = ++query.runs < MAX_RUNS && reader.fetchedBytes < MAX_FETCHED_BYTES ? 'again' : 'last';
        if (run(state, reader, frame, 0, frame.length, sink)) {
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
    for (const { frame, recipient } of this.#waiting.splice(0))
      if (recipient.sink !== null)
        this.#deps.replies.refuseRun(frame, 0, frame.length, recipient.sink, status, message, code);
  }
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
