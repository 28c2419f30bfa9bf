import { readU32 } from '../../../protocol/byte-writer.ts';
import { encodeErrorResponse, frameRequestId, isMergedKind } from '../../../protocol/client/client-codec.ts';
import { Kind, Status } from '../../../protocol/constants.ts';
import type { Sink } from '../../node/loop/sink.ts';
import type { LeaderInfo } from '../../node/members/leader-watch.ts';
import { refusedChannel } from '../../util/diagnostics.ts';
import type { Requests, RequestTaker } from '../../node/api/requests.ts';
import type { NodeStatus } from '../../node/status/status.ts';
import type { FrameTotals } from '../metrics/frame-totals.ts';
import type { ReadTurns } from './read-turns.ts';
import { FULL } from './reserved-places.ts';
import type { ConnectionHost } from './connection-host.ts';

/** Beyond this size, answers are sent before the end of the turn. */
const SPILL_BYTES = 256 << 10;

/** Properties of a connection that affect its requests. */
export interface CountedClient {
  /** Returns whether the client only gets answers about the node and the cluster, see `ReservedPlaces`. */
  isGuest(): boolean;
  /** See `ConnectionHost.isExposed`. */
  readonly isExposed: boolean;
}

/**
 * The node as one connection sees it. It passes requests on so that the answers go to `sink`, and counts those that
 * have no answer yet. So a client that has finished sending (its FIN has arrived, or this node is stopping) still gets
 * every answer it waits for, and a client that waits for none is released at once.
 */
export class CountedRequests implements Requests {
  readonly #node: Requests;
  readonly #taker: RequestTaker;
  readonly #sink: Sink;
  readonly #totals: FrameTotals;
  readonly #turns: ReadTurns;
  readonly #client: CountedClient;
  #outstanding = 0;
  #awaitsClient = false;
  #hasRefused = false;
  #dataRequests = 0;

  /** @param taker what the requests are passed to: the node of `host`, or the guard in front of it */
  constructor(
    { node, totals, turns }: Pick<ConnectionHost, 'node' | 'totals' | 'turns'>,
    taker: RequestTaker,
    sink: Sink,
    client: CountedClient,
  ) {
    this.#node = node;
    this.#taker = taker;
    this.#sink = sink;
    this.#totals = totals;
    this.#turns = turns;
    this.#client = client;
  }

  /** Whether a request was refused because there is no place for this client. */
  get hasRefused(): boolean {
    return this.#hasRefused;
  }

  /** Number of writes and queries so far: requests other than questions about the node and the cluster. */
  get dataRequests(): number {
    return this.#dataRequests;
  }

  get outstanding(): number {
    return this.#outstanding;
  }

  /**
   * Set while the client does not read its answers. Its requests are then no work for the node, and must not delay
   * others.
   */
  set awaitsClient(awaits: boolean) {
    if (awaits === this.#awaitsClient) return;
    this.#turns.count(awaits ? -this.#outstanding : this.#outstanding);
    this.#awaitsClient = awaits;
  }

  /** Counts the response frames in `bytes[0, end)`, which are about to be sent. */
  answered(bytes: Uint8Array, end: number): void {
    let frames = 0;
    const { statuses } = this.#totals;
    for (let at = 0; at < end; at += readU32(bytes, at) + 4) {
      statuses[bytes[at + 5]!]!++;
      frames++;
    }
    this.#count(-frames);
  }

  submit(bytes: Uint8Array, start: number, end: number, _sink: Sink): void {
    let frames = 0;
    const { kinds } = this.#totals;
    for (let at = start; at < end; at += readU32(bytes, at) + 4) {
      kinds[bytes[at + 4]!]!++;
      frames++;
    }
    this.#count(frames);
    this.#dataRequests += frames;
    if (this.#client.isExposed) this.#totals.plain += frames;
    if (this.#client.isGuest()) this.#refuse(bytes, start, end);
    else this.#taker.submit(bytes, start, end, this.#sink);
  }

  query(bytes: Uint8Array, start: number, end: number, _sink: Sink): void {
    this.#count(1);
    this.#totals.kinds[bytes[start + 4]!]!++;
    if (this.#client.isExposed) this.#totals.plain++;
    const kind = bytes[start + 4]!;
    const isData = kind === Kind.query || isMergedKind(kind);
    if (isData) this.#dataRequests++;
    if (isData && this.#client.isGuest()) this.#refuse(bytes, start, end);
    else this.#taker.query(bytes, start, end, this.#sink);
    // Some requests are answered at once, and a chunk holds thousands of them.
    if (this.#sink.out.position >= SPILL_BYTES) this.#sink.flush();
  }

  detach(_sink: Sink): void {
    this.#count(-this.#outstanding);
    this.#taker.detach(this.#sink);
  }

  get saturated(): boolean {
    return this.#node.saturated;
  }

  onRoom(callback: () => void): () => void {
    return this.#node.onRoom(callback);
  }

  onLeader(listener: (leader: LeaderInfo | null) => void): () => void {
    return this.#node.onLeader(listener);
  }

  get leader(): LeaderInfo | null {
    return this.#node.leader;
  }

  status(): NodeStatus {
    return this.#node.status();
  }

  get clusterId(): string {
    return this.#node.clusterId;
  }

  get id(): number {
    return this.#node.id;
  }

  get maxFrameBytes(): number {
    return this.#node.maxFrameBytes;
  }

  #refuse(bytes: Uint8Array, start: number, end: number): void {
    this.#hasRefused = true;
    let count = 0;
    for (let at = start; at < end; at += readU32(bytes, at) + 4) {
      encodeErrorResponse(this.#sink.out, frameRequestId(bytes, at), Status.busy, 'BUSY', FULL);
      count++;
    }
    this.#sink.flush();
    if (refusedChannel.hasSubscribers)
      refusedChannel.publish({ node: this.id, code: 'BUSY', message: FULL, count });
  }

  #count(requests: number): void {
    this.#outstanding += requests;
    if (!this.#awaitsClient) this.#turns.count(requests);
  }
}
