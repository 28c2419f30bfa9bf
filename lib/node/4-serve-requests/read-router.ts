import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeQuery, frameFlags } from '../../../protocol/client/client-codec.ts';
import { FRAME_HEADER_BYTES, ReadLevel, Status } from '../../../protocol/constants.ts';
import { CordwoodError, errorCodeOfStatus } from '../../../protocol/errors.ts';
import { decodeValue } from '../../../protocol/msgpack/msgpack.ts';
import type { CommonDeps } from '../1-sensors/common-deps.ts';
import type { RequestRefusal } from '../0-base/holds/node-hold.ts';
import { dismiss, type Sink } from '../0-base/loop/replies.ts';
import { STOPPING, type WaitLimits, waitUntil } from '../0-base/loop/turn-loop.ts';
import type { Admission } from './writes/admission.ts';
import type { DecodingLimit } from './decoding-limit.ts';
import type { PendingReads } from './reads/pending-reads.ts';
import type { ReadLevels } from './reads/read-levels.ts';
import type { WaitingQueries } from './reads/waiting-queries.ts';
import { Cause } from '../0-base/loop/cause.ts';

const CLOSING: RequestRefusal = { status: Status.shuttingDown, message: STOPPING };
/** Lower statuses are answers of state machines. */
const FIRST_NODE_STATUS = Status.sessionExpired;

interface ReadRouterDeps extends Pick<CommonDeps, 'core' | 'holds' | 'state' | 'loop' | 'replies'> {
  readonly admission: Pick<Admission, 'awaited'>;
  readonly decodingLimit: Pick<DecodingLimit, 'refusalOfQuery'>;
  readonly levels: ReadLevels;
  readonly reads: PendingReads;
  readonly waiting: WaitingQueries;
}

/** The entry point of all reads, whether they come from a client or from the node itself. */
export class ReadRouter {
  /** Once true, all reads are refused. */
  isClosing = false;
  readonly #deps: ReadRouterDeps;

  constructor(deps: ReadRouterDeps) {
    this.#deps = deps;
  }

  /** Refuses new reads, and those that wait for a change. Writes are accepted until leadership has been transferred. */
  close(): void {
    this.isClosing = true;
    const { loop, waiting } = this.#deps;
    waiting.refuseAll(Status.shuttingDown, STOPPING);
    loop.wake();
  }

  /** Takes one query frame, and answers it through `sink` as soon as its read level allows. */
  query(bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    const { core, holds, levels, loop, reads, replies, waiting } = this.#deps;
    const refusal = this.isClosing ? CLOSING : (holds.readRefusal ?? this.#tooLarge(bytes, start, end));
    if (refusal !== null) {
      replies.refuseRun(bytes, start, end, sink, refusal.status, refusal.message, refusal.code);
    } else if (!core.installing && waiting.park(bytes, start, end, sink, loop)) {
      // The query is answered when the data that it watches has changed.
    } else if (levels.tryServe(bytes, start, end, sink)) {
      replies.touch(sink);
    } else {
      reads.add(bytes, start, end, sink, loop);
    }
    loop.wakeFor(frameFlags(bytes, start) === ReadLevel.linearizable ? Cause.read : Cause.read | Cause.wait);
    if (this.isClosing) replies.flush();
  }

  /** Answers a local or bounded query into `sink.out`, without a flush. Returns false if the caller must use `query`. */
  queryNow(bytes: Uint8Array, start: number, end: number, sink: Sink): boolean {
    const { core, levels, loop, reads, state } = this.#deps;
    // Inside a turn, an entry may be only partly applied.
    if (this.isClosing || loop.stopped || loop.isInTurn || core.installing) return false;
    if ((this.#deps.holds.readRefusal ?? this.#tooLarge(bytes, start, end)) !== null) return false;
    const diskReads = state.pager.reads;
    if (!levels.tryServeNow(bytes, start, end, sink)) return false;
    // A turn costs more than the read, so one is scheduled only if there is work for it.
    if (reads.needsTurn || state.appliedIndex < core.commitIndex || state.pager.reads !== diskReads)
      loop.wakeFor(Cause.read);
    return true;
  }

  #tooLarge(bytes: Uint8Array, start: number, end: number): RequestRefusal | null {
    return this.#deps.decodingLimit.refusalOfQuery(bytes, start + FRAME_HEADER_BYTES, end);
  }

  /** Called when `sink` is gone. Drops its queries, and every response that it has not received yet. */
  detach(sink: Sink): void {
    const { admission, loop, reads, replies, state } = this.#deps;
    dismiss(sink);
    reads.detach(sink);
    state.views.leave(sink.out);
    replies.forget(sink);
    // The requests of this sink may have kept other requests from being read.
    if (admission.awaited) loop.wake();
  }

  /**
   * Resolves when this node has applied everything that was committed on any node at the time of the call. This is a
   * linearizable read with an empty query: whatever the machine answers, the answer comes after the barrier. A node whose
   * disk is full accepts no more entries. It answers only when there is space again, however long that takes.
   *
   * @throws CordwoodError `TIMEOUT` or `ABORTED` if `limits` end the wait, or the read's error, such as `NO_LEADER`
   */
  async barrier(limits: WaitLimits): Promise<void> {
    const frame = new ByteWriter();
    encodeQuery(frame, 1, ReadLevel.linearizable, new Uint8Array(0));
    const sink: Sink = { out: new ByteWriter(), flush: () => undefined };
    this.query(frame.buffer, 0, frame.position, sink);
    try {
      const late = 'this node did not catch up with the acknowledged writes in time';
      await waitUntil(this.#deps.loop, () => sink.out.position > 0, limits, late);
    } catch (error) {
      this.detach(sink);
      throw error;
    }
    const status = frameFlags(sink.out.buffer, 0);
    const code = status < FIRST_NODE_STATUS ? undefined : errorCodeOfStatus(status);
    if (code === undefined) return;
    if (code === 'SHUTTING_DOWN') {
      // A repair refuses with the same status, so that clients go to another node.
      const body = decodeValue(sink.out.buffer.subarray(FRAME_HEADER_BYTES, sink.out.position)) as {
        code?: string;
        message: string;
      } | null;
      if (body?.code === 'BUSY') throw new CordwoodError('BUSY', body.message);
    }
    throw new CordwoodError(code, code === 'SHUTTING_DOWN' ? STOPPING : 'no leader has confirmed the read');
  }
}
