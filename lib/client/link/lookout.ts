import type { NodeConnection } from './node-connection.ts';

/** Most elections after a crash or a handover are over by then, and cost no connections. */
const DELAY_MS = 150;
/** Clients spread their attempts over this time. */
const SPREAD_MS = 100;
/** The handshakes of a large fleet would otherwise occupy the nodes that are holding the election. */
const TLS_SPREAD_MS = 300;
const MAX_PAUSE_MS = 4000;

/**
 * A second connection, for as long as calls wait at a node that may be cut off from its cluster. It carries no requests.
 * Its node announces the next leader, so the client need not poll with a handshake each time. That node may be cut off as
 * well, so another one replaces it after growing pauses.
 */
export class Lookout {
  connection: NodeConnection | null = null;
  readonly #spreadMs: number;
  readonly #random: () => number;
  /** When the current pause ends; Infinity while no lookout is needed. */
  #dueMs = Infinity;
  #pauses = 0;

  /** `random` returns numbers in [0, 1). */
  constructor(isEncrypted: boolean, random: () => number) {
    this.#spreadMs = isEncrypted ? TLS_SPREAD_MS : SPREAD_MS;
    this.#random = random;
  }

  get isWanted(): boolean {
    return this.#pauses > 0;
  }

  /**
   * Called periodically while the active node is in doubt. Returns whether to dial another node now.
   *
   * @param mustWake the other nodes may be idle, so that there is no election to wait for
   */
  isDue(nowMs: number, mustWake = false): boolean {
    if (this.#dueMs === Infinity) this.#dueMs = nowMs + (mustWake ? 0 : DELAY_MS);
    if (nowMs < this.#dueMs) return false;
    const pauseMs = Math.min(this.#spreadMs * 2 ** this.#pauses, MAX_PAUSE_MS);
    const isFirst = this.#pauses++ === 0;
    this.#dueMs = nowMs + pauseMs * (this.#random() + (isFirst ? 0 : 0.5));
    return !isFirst;
  }

  keep(connection: NodeConnection): void {
    this.connection?.close();
    this.connection = connection;
  }

  /** Gives up `connection` without closing it. Returns whether it was the lookout. */
  release(connection: NodeConnection): boolean {
    if (connection !== this.connection) return false;
    this.connection = null;
    return true;
  }

  /** The active node is no longer in doubt. */
  end(): void {
    this.connection?.close();
    this.connection = null;
    this.#dueMs = Infinity;
    this.#pauses = 0;
  }
}
