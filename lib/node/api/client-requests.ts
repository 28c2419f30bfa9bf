import {
  encodeResponse,
  frameFlags,
  frameKind,
  frameRequestId,
} from '../../../protocol/client/client-codec.ts';
import { AWAITS_COMMIT, Kind, ReadLevel, Status } from '../../../protocol/constants.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import type { CommonDeps } from '../common-deps.ts';
import type { RequestRefusal } from '../holds/node-hold.ts';
import type { ApplyBatching } from '../loop/apply-batching.ts';
import type { GiveWay } from '../loop/give-way.ts';
import { dismiss, type Sink } from '../loop/replies.ts';
import { STOPPING } from '../loop/turn-loop.ts';
import type { Admission } from '../requests/admission.ts';
import type { PendingReads } from '../requests/pending-reads.ts';
import type { ReadLevels } from '../requests/read-levels.ts';
import type { WaitingQueries } from '../requests/waiting-queries.ts';
import type { Services } from '../services/services.ts';
import type { NodeView } from '../status/node-view.ts';
import type { Admin } from './admin.ts';

const CLOSING: RequestRefusal = { status: Status.shuttingDown, message: STOPPING };

export interface ClientRequestsDeps extends Pick<
  CommonDeps,
  'core' | 'holds' | 'state' | 'loop' | 'replies' | 'quiescence'
> {
  readonly admission: Admission;
  readonly levels: ReadLevels;
  readonly reads: PendingReads;
  readonly waiting: WaitingQueries;
  readonly giveWay: Pick<GiveWay, 'end'>;
  readonly applyBatching: Pick<ApplyBatching, 'interrupt'>;
  readonly admin: Admin;
  readonly view: NodeView;
  readonly services: Pick<Services, 'handleClientFrame'>;
}

/**
 * Passes clients' frames other than writes to the parts that serve them: reads according to their level, questions to
 * the node. Writes go straight to `Admission`.
 */
export class ClientRequests {
  readonly #deps: ClientRequestsDeps;
  #closing = false;
  /** The status as encoded in the turn `#statusTurn`. */
  #statusBody: Uint8Array = new Uint8Array(0);
  #statusTurn = -1;

  constructor(deps: ClientRequestsDeps) {
    this.#deps = deps;
  }

  /** Refuses reads from now on. Commands are refused once leadership has been transferred or the turns have ended. */
  close(): void {
    this.#closing = true;
    const { loop, waiting } = this.#deps;
    waiting.refuseAll(Status.shuttingDown, STOPPING);
    loop.wake();
  }

  query(bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    const { loop, replies } = this.#deps;
    const requestId = frameRequestId(bytes, start);
    const kind = frameKind(bytes, start);
    switch (kind) {
      case Kind.ping:
        encodeResponse(sink.out, requestId, Status.ok, this.#answerPing(frameFlags(bytes, start)));
        replies.touch(sink);
        break;
      case Kind.status:
        // The client may be looking for another leader. If the leader froze during its pause, this node will notice
        // that soon.
        this.#deps.quiescence.end();
        encodeResponse(sink.out, requestId, Status.ok, this.#encodedStatus());
        replies.touch(sink);
        break;
      case Kind.admin:
        this.#deps.admin.handle(bytes, start, end, sink);
        break;
      case Kind.login:
        // The server answers this frame if it checks identities. Callers in the same process need no identity.
        replies.refuseRun(
          bytes,
          start,
          end,
          sink,
          Status.unsupported,
          'this node does not authenticate clients, so it does not support login',
        );
        break;
      default:
        if (kind !== Kind.query && this.#deps.services.handleClientFrame(kind, bytes, start, end, sink))
          return;
        this.#read(bytes, start, end, sink);
        // Reads of other levels can wait for a change or belong to a transaction, which sets deadlines.
        if (frameFlags(bytes, start) === ReadLevel.linearizable && !this.#closing) {
          loop.wakeForReads();
          return;
        }
    }
    loop.wake();
    if (this.#closing) replies.flush();
  }

  /**
   * The followers of an idle leader do not miss it, and a partitioned leader cannot wake them. Its clients can, so it asks
   * them to. Otherwise the followers' election timeout would begin only after the leader's own had expired.
   */
  #answerPing(flags: number): Uint8Array | undefined {
    if (flags !== AWAITS_COMMIT) return undefined;
    const { quiescence } = this.#deps;
    quiescence.end();
    return quiescence.awaitsQuorum ? encodeValue(true) : undefined;
  }

  #read(bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    const { applyBatching, core, giveWay, holds, levels, loop, reads, replies, waiting } = this.#deps;
    giveWay.end();
    applyBatching.interrupt();
    const refusal = this.#closing ? CLOSING : holds.readRefusal;
    if (refusal !== null) {
      replies.refuseRun(bytes, start, end, sink, refusal.status, refusal.message, refusal.code);
    } else if (!core.installing && waiting.park(bytes, start, end, sink, loop)) {
      // The query is answered when there is something new.
    } else if (levels.tryServe(bytes, start, end, sink)) {
      replies.touch(sink);
    } else {
      reads.add(bytes, start, end, sink, loop);
    }
  }

  /** See `Requests.queryNow`. */
  queryNow(bytes: Uint8Array, start: number, end: number, sink: Sink): boolean {
    const { core, levels, loop, reads, state } = this.#deps;
    // Inside a turn, an entry may be only partly applied.
    if (this.#closing || loop.stopped || loop.isInTurn || core.installing) return false;
    if (this.#deps.holds.readRefusal !== null) return false;
    const diskReads = state.pager.reads;
    if (!levels.tryServeNow(bytes, start, end, sink)) return false;
    this.#deps.applyBatching.interrupt();
    // A turn costs more than the read, so one is scheduled only if there is work for it.
    if (reads.needsTurn || state.appliedIndex < core.commitIndex || state.pager.reads !== diskReads)
      loop.wake();
    return true;
  }

  /**
   * Returns the encoded status. It is made once in each turn, because it is expensive and one read of a socket can
   * bring thousands of requests for it.
   */
  #encodedStatus(): Uint8Array {
    const { turns } = this.#deps.loop;
    if (this.#statusTurn !== turns) {
      this.#statusBody = encodeValue(this.#deps.view.status());
      this.#statusTurn = turns;
    }
    return this.#statusBody;
  }

  detach(sink: Sink): void {
    const { admin, admission, loop, reads, replies } = this.#deps;
    dismiss(sink);
    reads.detach(sink);
    this.#deps.state.views.leave(sink.out);
    admin.relay.detach(sink);
    replies.forget(sink);
    // The requests of this sink may have kept other requests from being read.
    if (admission.awaited) loop.wake();
  }
}
