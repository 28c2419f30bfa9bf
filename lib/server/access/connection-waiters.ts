import { ByteWriter } from '../../../protocol/byte-writer.ts';
import {
  encodeErrorResponse,
  type ErrorBody,
  frameRequestId,
} from '../../../protocol/client/client-codec.ts';
import { frameEnd } from '../../../protocol/client/write-frame.ts';
import { Status } from '../../../protocol/constants.ts';
import type { Requests } from '../../node/8-api/requests/requests.ts';
import type { Sink } from '../../node/0-base/loop/replies.ts';

/**
 * The requests of one connection that wait until there is something to take. They have a sink of their own, so that they
 * can end before the connection does.
 */
export class ConnectionWaiters implements Sink {
  readonly out: ByteWriter = new ByteWriter(128);
  readonly #node: Pick<Requests, 'query' | 'detach'>;
  readonly #connection: Sink;
  readonly #ids = new Set<number>();
  readonly #onCount: (more: number) => void;
  #counted = 0;

  /** @param onCount is told by how much the number of waiting requests has changed */
  constructor(node: Pick<Requests, 'query' | 'detach'>, connection: Sink, onCount: (more: number) => void) {
    this.#onCount = onCount;
    this.#node = node;
    this.#connection = connection;
  }

  query(bytes: Uint8Array, start: number, end: number): void {
    this.#ids.add(frameRequestId(bytes, start));
    this.#count(this.#ids.size);
    this.#node.query(bytes, start, end, this);
  }

  flush(): void {
    const { buffer, position } = this.out;
    for (let at = 0; at < position;) {
      const end = frameEnd(buffer, at);
      // A refused request must not get a second answer, even from a node that still answers a detached sink.
      if (this.#ids.delete(frameRequestId(buffer, at))) this.#connection.out.bytes(buffer, at, end);
      at = end;
    }
    this.out.clear();
    this.#count(Math.min(this.#counted, this.#ids.size));
    this.#connection.flush();
  }

  /** Refuses all waiting requests. What they waited for goes to the next client. */
  refuse({ code, message }: ErrorBody, status: Status = Status.unauthorized): void {
    if (this.#ids.size === 0) return;
    this.close();
    for (const id of this.#ids) encodeErrorResponse(this.#connection.out, id, status, code, message);
    this.#ids.clear();
    this.#connection.flush();
  }

  /** Ends the waits in the node, without an answer. */
  close(): void {
    this.#node.detach(this);
    this.out.clear();
    this.#count(0);
  }

  #count(waiting: number): void {
    this.#onCount(waiting - this.#counted);
    this.#counted = waiting;
  }
}
