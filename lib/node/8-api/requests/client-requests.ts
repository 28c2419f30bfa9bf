import {
  encodeResponse,
  frameFlags,
  frameKind,
  frameRequestId,
} from '../../../../protocol/client/client-codec.ts';
import { ASKS_FOR_DELAY, AWAITS_COMMIT, Kind, Status } from '../../../../protocol/constants.ts';
import { encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import { awaitsTransfer, type TransferDeps } from '../status/awaits-transfer.ts';
import type { Sink } from '../../0-base/loop/replies.ts';
import type { ReadRouter } from '../../4-serve-requests/read-router.ts';
import type { Services } from '../../4-serve-requests/services/services.ts';
import type { NodeView } from '../status/node-view.ts';
import type { Admin } from '../admin/admin.ts';

export interface ClientRequestsDeps
  extends TransferDeps, Pick<CommonDeps, 'loop' | 'replies' | 'quiescence'> {
  readonly readRouter: ReadRouter;
  readonly admin: Admin;
  readonly view: NodeView;
  readonly services: Pick<Services, 'handleClientFrame'>;
}

/** Passes each client frame to the component that serves its kind. Writes bypass this class, and go to `Admission`. */
export class ClientRequests {
  readonly #deps: ClientRequestsDeps;
  /** The status as encoded in the turn `#statusTurn`. */
  #statusBody: Uint8Array = new Uint8Array(0);
  #statusTurn = -1;

  constructor(deps: ClientRequestsDeps) {
    this.#deps = deps;
  }

  query(bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    const { loop, readRouter, replies } = this.#deps;
    const requestId = frameRequestId(bytes, start);
    const kind = frameKind(bytes, start);
    switch (kind) {
      case Kind.ping:
        encodeResponse(sink.out, requestId, Status.ok, this.#answerPing(frameFlags(bytes, start)));
        replies.touch(sink);
        break;
      case Kind.status:
        // The client may be looking for another leader. Expect regular heartbeats again, so that this node soon
        // notices a leader that froze while the cluster was idle.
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
        if (kind === Kind.query || !this.#deps.services.handleClientFrame(kind, bytes, start, end, sink))
          readRouter.query(bytes, start, end, sink);
        return;
    }
    loop.wake();
    if (readRouter.isClosing) replies.flush();
  }

  /**
   * The followers of a quiescent leader expect no heartbeats, so they do not notice that it is partitioned. A leader that
   * lacks a quorum therefore answers `true`, which asks the client to contact the followers. Otherwise their election
   * timeout would begin only after the leader's own had expired.
   */
  #answerPing(flags: number): Uint8Array | undefined {
    if ((flags & ~ASKS_FOR_DELAY) !== AWAITS_COMMIT) return undefined;
    const { quiescence } = this.#deps;
    quiescence.end();
    if (quiescence.awaitsQuorum) return encodeValue(true);
    return flags !== AWAITS_COMMIT && awaitsTransfer(this.#deps) ? encodeValue('transfer') : undefined;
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
    this.#deps.readRouter.detach(sink);
    this.#deps.admin.relay.detach(sink);
  }
}
