import type { Lane } from '../../../protocol/constants.ts';
import type { NodeId } from '../../core/types.ts';
import type { DiskSpace } from '../../log/disk/disk.ts';
import type { LogDamage, LogEvents, UnsyncedNames } from '../../log/log-store.ts';
import type { TransportEvents } from '../../transport/transport.ts';
import type { Logger } from '../../util/logger.ts';

/** The log's reports while a node runs. */
export type LogNews = Required<
  Pick<LogEvents, 'onDurable' | 'onFailure' | 'onDamage' | 'onSpace' | 'onUnsynced'>
>;

/**
 * Keeps the log's reports until there is a node to receive them. The log works before that: while a large snapshot is
 * restored, it makes room ahead, checks the disk and reads what is at rest. It reports each thing only once. Without
 * this, a node that missed a failure would run although its writes never become durable, and a node that missed how
 * little space there is would accept writes as if there were enough.
 */
export class EarlyLogEvents implements LogNews {
  #listener: LogNews | null = null;
  #failure: Error | null = null;
  readonly #damages: LogDamage[] = [];
  #space: DiskSpace | null = null;
  #unsynced: UnsyncedNames | null = null;

  /** Passes the earlier reports to `listener`, and then all further ones. */
  open(listener: LogNews): void {
    this.#listener = listener;
    if (this.#space !== null) listener.onSpace(this.#space);
    for (const damage of this.#damages) listener.onDamage(damage);
    if (this.#unsynced !== null) listener.onUnsynced(this.#unsynced);
    if (this.#failure !== null) listener.onFailure(this.#failure);
  }

  // There is nothing to keep here, because nothing is appended before there is a node.
  readonly onDurable = (ticket: number, forMs: number, acked: number): void => {
    this.#listener?.onDurable(ticket, forMs, acked);
  };

  readonly onFailure = (error: Error): void => {
    if (this.#listener === null) this.#failure ??= error;
    else this.#listener.onFailure(error);
  };

  readonly onDamage = (damage: LogDamage): void => {
    if (this.#listener === null) this.#damages.push(damage);
    else this.#listener.onDamage(damage);
  };

  readonly onSpace = (space: DiskSpace): void => {
    if (this.#listener === null) this.#space = space;
    else this.#listener.onSpace(space);
  };

  readonly onUnsynced = (where: UnsyncedNames): void => {
    if (this.#listener === null) this.#unsynced = where;
    else this.#listener.onUnsynced(where);
  };
}

/**
 * Reports what happens on the connections with peers. The transport needs this object before there is a node that could
 * take a frame. No event is lost, because the transport learns only afterwards which peers to connect to.
 */
export class EarlyPeerEvents implements TransportEvents {
  readonly #logger: Logger;
  #listener: Required<TransportEvents> | null = null;

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  /** Reports all further events to `listener`. */
  open(listener: Required<TransportEvents>): void {
    this.#listener = listener;
  }

  readonly onFrame = (peer: NodeId, lane: Lane, bytes: Uint8Array, start: number, end: number): void => {
    this.#listener?.onFrame(peer, lane, bytes, start, end);
  };

  readonly onRedialled = (peer: NodeId, lane: Lane): void => {
    this.#listener?.onRedialled(peer, lane);
  };

  readonly onUp = (peer: NodeId, lane: Lane): void => {
    this.#listener?.onUp(peer, lane);
  };

  readonly onDown = (peer: NodeId, lane: Lane): void => {
    this.#listener?.onDown(peer, lane);
  };

  readonly onRefused = (peer: NodeId): void => {
    this.#listener?.onRefused(peer);
  };

  readonly onRejected = (peer: NodeId, code: string, message: string): void => {
    this.#logger.warn({ peer, code }, message);
    this.#listener?.onRejected(peer, code, message);
  };

  readonly onTurnedAway = (peer: NodeId, code: string, message: string): void => {
    this.#listener?.onTurnedAway(peer, code, message);
  };
}
