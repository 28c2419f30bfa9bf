import type { Lane } from '../../../protocol/constants.ts';
import type { NodeId } from '../../core/types.ts';
import type { TransportEvents } from '../../transport/transport.ts';
import type { PeerEvents } from './peer-events.ts';
import type { Logger } from '../../util/logger.ts';

/**
 * Reports what happens on the connections with peers. The transport needs this object before there is a node that could
 * take a frame. No event is lost, because the transport learns only afterwards which peers to connect to.
 */
export class EarlyPeerEvents implements TransportEvents {
  readonly #logger: Logger;
  #lanes: PeerEvents | null = null;

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  /** Reports all further events to `lanes`. */
  open(lanes: PeerEvents): void {
    this.#lanes = lanes;
  }

  readonly onFrame = (peer: NodeId, lane: Lane, bytes: Uint8Array, start: number, end: number): void => {
    this.#lanes?.onFrame(peer, lane, bytes, start, end);
  };

  readonly onRedialled = (peer: NodeId, lane: Lane): void => {
    this.#lanes?.onRedialled(peer, lane);
  };

  readonly onUp = (peer: NodeId, lane: Lane): void => {
    this.#lanes?.onUp(peer, lane);
  };

  readonly onDown = (peer: NodeId, lane: Lane): void => {
    this.#lanes?.onDown(peer, lane);
  };

  readonly onRefused = (peer: NodeId): void => {
    this.#lanes?.onRefused(peer);
  };

  readonly onRejected = (peer: NodeId, code: string, message: string): void => {
    this.#logger.warn({ peer, code }, message);
    this.#lanes?.onRejected(peer, code, message);
  };

  readonly onTurnedAway = (peer: NodeId, code: string, message: string): void => {
    this.#lanes?.onTurnedAway(peer, code, message);
  };
}
