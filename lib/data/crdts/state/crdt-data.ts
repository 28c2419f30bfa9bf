import { ByteWriter, viewOf } from '../../../../protocol/byte-writer.ts';
import { ChangeReader, malformed, RECORD_BYTES, recordEnd, RecordType } from './change-record.ts';
import { Comparison } from './comparison.ts';
import { writeDecisions } from './decisions.ts';
import { type Applied, LocalChanges } from './local-changes.ts';
import { type CrdtView, MergeState } from './merge-state.ts';
import { CrdtQueries } from './crdt-queries.ts';
import { SyncRequest, writeSyncRequest } from './sync-request.ts';
import { isSeen, Repeats, type Run, type Runs } from './repeats.ts';
import { type KnownReplica, nodeOfReplica } from './replicas.ts';
import { writeSlice } from './slice.ts';
import { applyChange } from './apply-change.ts';

const DEFAULT_MAX_BYTES = 256 * 1024 ** 2;
const DEFAULT_RECENT_BYTES = 16 * 1024 ** 2;
/** Approximate minimum size of a change on its way to another node. */
const CHANGE_BYTES = 64;
/** How many items one call of `step` processes. */
const STEP = 1000;
/** A comparison is abandoned after this many sync requests without another slice. */
const MAX_IDLE_REQUESTS = 16;

export interface CrdtOptions {
  /** The replica that this process writes as: `replicaId`, generated again at every start. */
  readonly replica: Uint8Array;
  /** Whether this node has ever continued without a part of its journal. See `SyncRequest.mayRegain`. */
  readonly hasGap?: boolean | undefined;
  /** From this size on, clients can only remove. Default: 256 MiB. */
  readonly maxBytes?: number | undefined;
  /** Bytes of recent changes that are kept for nodes that missed some. Default: 16 MiB. */
  readonly recentBytes?: number | undefined;
}

/** The result of processing received records. */
export interface Received {
  /** Whether there was anything new, which must be written to the journal. */
  readonly changed: boolean;
  /** A sync request for the node that sent the records, because something is missing. */
  readonly next: Uint8Array | null;
}

/** How another node's data differs from this node's. */
export interface Relation {
  /** Whether the other node lacks something that `answer` can provide. */
  readonly lacks: boolean;
  /** Whether the other node has something that this node lacks. */
  readonly leads: boolean;
  /**
   * Whether both nodes have the same changes but different states. This happens only through a bug or a memory error.
   */
  readonly differs: boolean;
}

/**
 * Counters, sets and maps that every node can change on its own. All nodes reach the same state, whatever the order,
 * grouping and repetition in which changes arrive. Pure: it works on bytes, and the time is passed in.
 *
 * The changes of this node, those of other nodes and the decisions made by consensus are all records. The journal and
 * the other nodes get the same bytes, and a journal is replayed with `receive`.
 */
export class CrdtData {
  /** @internal For `Census`. */
  readonly state: MergeState;
  readonly #comparison: Comparison;
  readonly #local: LocalChanges;
  readonly #queries: CrdtQueries;
  readonly #reader = new ChangeReader();
  readonly #hasGap: boolean;
  #idleRequests = 0;

  constructor({
    replica,
    hasGap = false,
    maxBytes = DEFAULT_MAX_BYTES,
    recentBytes = DEFAULT_RECENT_BYTES,
  }: CrdtOptions) {
    this.#hasGap = hasGap;
    this.state = new MergeState(replica, recentBytes);
    this.#comparison = new Comparison(this.state);
    this.#local = new LocalChanges(this.state, this.#comparison, maxBytes);
    this.#queries = new CrdtQueries(this.state.store);
  }

  /** Size of all names, keys and values with their metadata, in bytes. */
  get bytes(): number {
    return this.state.store.bytes;
  }

  /** Number of counters, sets and maps. */
  get names(): number {
    return this.state.store.names.count;
  }

  /** Number of the last decision that was applied. */
  get lastDecision(): number {
    return this.state.decisions.latest;
  }

  /** A hash of two words, which is equal on nodes with equal data. */
  get hash(): readonly [number, number] {
    return this.state.store.hash;
  }

  /**
   * Applies a client's command, and appends the change to `changes`, unless there is none. Follows the
   * conventions of `StateMachine.apply`: the answer goes to `answer`, and the status is returned.
   *
   * If `changes` ends with an addition to the same counter, that record is changed instead. So do not pass `changes` on
   * while you still append to it.
   */
  apply(
    bytes: Uint8Array,
    start: number,
    end: number,
    timeMs: number,
    answer: ByteWriter,
    changes: ByteWriter,
  ): number {
    return this.#local.apply(bytes, start, end, timeMs, answer, changes);
  }

  /** Like `apply`, for a command with an idempotency key. */
  applyKeyed(...args: Parameters<CrdtData['apply']>): Applied {
    return this.#local.applyKeyed(...args);
  }

  /** Whether the data contains the change of a run. */
  has(run: Run): boolean {
    return isSeen(run, this.state.replicas, ({ seen }) => seen);
  }

  /** Returns a function that tells whether the asking node lacks the change of a run. */
  lackedBy(request: Uint8Array): (run: Run) => boolean {
    const { replicas } = this.state;
    const { vector } = new SyncRequest(request, replicas);
    const seenOf = (replica: KnownReplica): number => vector.seenOf(replica);
    return (run) => !isSeen(run, replicas, seenOf);
  }

  /**
   * Undoes this node's duplicate runs, and appends the changes to `changes`.
   *
   * @param repeated all requests that are known to have run more than once
   */
  undo(own: readonly { repeat: Run; first: Run }[], repeated: Iterable<Runs>, changes: ByteWriter): void {
    const repeats = new Repeats(this.state, repeated);
    for (const { repeat, first } of own) this.#local.undo(repeat, first, repeats, changes);
  }

  /** Answers a client's query from this node's own data. Follows the conventions of `StateMachine.query`. */
  query(bytes: Uint8Array, start: number, end: number, answer: ByteWriter): number {
    return this.#queries.query(bytes, start, end, answer);
  }

  /** Applies records from another node or from the journal. Throws `PROTOCOL_ERROR` if they are malformed. */
  receive(bytes: Uint8Array, start = 0, end: number = bytes.length): Received {
    this.#local.seal();
    const { decisions } = this.state;
    const comparison = this.#comparison;
    const view = viewOf(bytes);
    let changed = false;
    let asks = false;
    for (let at = start; at < end;) {
      const next = recordEnd(view, at, end);
      const type = bytes[at + 4]!;
      if (type === RecordType.change) {
        const outcome = applyChange(this.state, comparison, this.#reader.read(bytes, view, at, next));
        changed ||= outcome === 'new';
        asks ||= outcome === 'early';
      } else if (type === RecordType.decision) {
        const { latest } = decisions;
        asks = !decisions.apply(bytes, at, next) || asks;
        changed ||= decisions.latest > latest;
      } else if (type === RecordType.slice) {
        const isMerged = comparison.merge(bytes, at, next);
        if (isMerged) this.#idleRequests = 0;
        changed ||= isMerged;
        asks ||= isMerged;
      } else if (type === RecordType.more) asks = true;
      else throw malformed(`records of type ${type} are unknown`);
      at = next;
    }
    return { changed, next: asks ? this.#ask(true) : null };
  }

  /** Returns a sync request: a description of what this node has. Other nodes answer it with what is missing. */
  syncRequest(): Uint8Array {
    if (++this.#idleRequests > MAX_IDLE_REQUESTS) this.#comparison.stop();
    return this.#ask(false);
  }

  /** Returns the records that the asking node lacks, at most about `maxBytes`; null if it lacks nothing. */
  answer(request: Uint8Array, maxBytes: number): Uint8Array | null {
    this.#local.seal();
    const { decisions, recent, replica, replicas, store } = this.state;
    const { vector, settled, progress, isComparing } = new SyncRequest(request, replicas, replica);
    if (vector.decision > decisions.latest) return null;
    const out = new ByteWriter(1024);
    if (vector.decision < decisions.latest) decisions.writeAfter(out, vector.decision);
    const lacking = this.#lacking(vector);
    // After many overwrites, the state is shorter than the changes that led to it.
    const isLong = lacking.wanted * CHANGE_BYTES > store.bytes + maxBytes && !isComparing;
    if (progress !== null || settled < decisions.settled || !lacking.isRecent || isLong) {
      if (progress !== null || !isComparing) writeSlice(out, this.state, vector, progress, maxBytes);
    } else if (lacking.wanted > 0) {
      const seenOf = (slot: number): number => vector.seenOf(replicas.list[slot]!);
      if (!recent.copyTo(out, maxBytes, lacking.count, seenOf)) out.u32(RECORD_BYTES).u32(RecordType.more);
    }
    return out.position === 0 ? null : out.take();
  }

  /** Compares the asking node's data with this node's. */
  compare(request: Uint8Array): Relation {
    const { decisions, replicas } = this.state;
    const { vector, settled, hash } = new SyncRequest(request, replicas);
    const lacks =
      vector.decision < decisions.latest || settled < decisions.settled || this.#lacking(vector).count > 0;
    const leads =
      vector.decision > decisions.latest ||
      replicas.list.some((replica) => vector.seenOf(replica) > replica.seen);
    const own = lacks || leads ? null : new SyncRequest(this.#ask(false), replicas).hash;
    return { lacks, leads, differs: hash !== null && own !== null && hash !== own };
  }

  /**
   * Whether the asking node has changes that an earlier run of this node made and that are missing here. If so, this
   * node was started with older files.
   */
  hasForgotten(request: Uint8Array): boolean {
    const { vector } = new SyncRequest(request, this.state.replicas);
    const node = nodeOfReplica(this.state.replica);
    return this.state.replicas.list.some(
      (replica) => nodeOfReplica(replica.id) === node && vector.seenOf(replica) > replica.seen,
    );
  }

  /**
   * Whether the asking node lacks changes that it will never accept, because their replica was retired
   * without them. That happens if a journal is put back after an operator gave it up, or if its node never
   * noticed the loss.
   */
  isIgnoredBy(request: Uint8Array): boolean {
    const { replicas } = this.state;
    const late = replicas.list.filter(({ last, retiredBy, seen }) => retiredBy > 0 && seen > last);
    if (late.length === 0) return false;
    const { vector } = new SyncRequest(request, replicas);
    return late.some((replica) => vector.seenOf(replica) === replica.last);
  }

  /**
   * Applies a decision of consensus (`encodeRetire`, `encodeDrop`, `encodeSettle`). Decisions are numbered 1,
   * 2, 3 …, and known ones are skipped. Returns the record for the journal, or null if earlier decisions are
   * missing, which the answers of other nodes will contain.
   *
   * @param after the decision that this one follows. Those in between are given up
   */
  decide(number: number, decision: Uint8Array, after: number = number - 1): Uint8Array | null {
    this.#local.seal();
    const { decisions } = this.state;
    const out = new ByteWriter(64);
    writeDecisions(out, after, number, [{ number, content: decision }]);
    const record = out.take();
    return decisions.apply(record, 0, record.length) ? record : null;
  }

  /**
   * Does a small piece of cleaning up: removes the entries of large sets and maps that were dropped, and values that
   * lost to others. May append records to `changes`. Returns whether there is more to do.
   *
   * @param repeated null if unknown. Values that lost then stay, because the winner may turn out to be a repeat
   */
  step(changes: ByteWriter, repeated: Iterable<Runs> | null = []): boolean {
    const { store } = this.state;
    if (store.sweep(STEP)) return true;
    if (repeated === null || store.contested.count === 0) return false;
    return this.#local.concede(STEP, changes, new Repeats(this.state, repeated));
  }

  /** Returns a view of the current state, in constant time. The data can still change while the view is open. */
  save(): CrdtView {
    this.#local.seal();
    return this.state.save();
  }

  /** Reads the output of `save` into empty data. Rejects with `SNAPSHOT_DAMAGED`. */
  load(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    return this.state.load(chunks);
  }

  #ask(continues: boolean): Uint8Array {
    this.#local.seal();
    return writeSyncRequest(this.state, this.#comparison.progress, continues, this.#hasGap);
  }

  /**
   * Returns how many changes a node lacks, how many of them it would accept, and whether those are still kept as recent changes.
   * The others (see `isIgnoredBy`) must not cause a comparison, in which their whole sum would revive a dropped counter.
   */
  #lacking(vector: SyncRequest['vector']): { count: number; wanted: number; isRecent: boolean } {
    let [count, wanted] = [0, 0];
    let isRecent = true;
    for (const replica of this.state.replicas.list) {
      const seen = vector.seenOf(replica);
      if (seen >= replica.seen) continue;
      count += replica.seen - seen;
      if (replica.retiredBy > 0 && seen >= replica.last) continue;
      wanted += replica.seen - seen;
      isRecent &&= this.state.recent.has(replica.slot, seen);
    }
    return { count, wanted, isRecent };
  }
}
