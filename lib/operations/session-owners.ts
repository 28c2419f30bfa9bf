import { createHash, randomBytes } from 'node:crypto';
import { ByteWriter } from '../../protocol/byte-writer.ts';
import {
  decodeOpenedSession,
  encodeOpenSession,
  frameFlags,
  frameRequestId,
} from '../../protocol/client/client-codec.ts';
import { excessOfFields } from '../../protocol/client/request-fields.ts';
import { frameEnd } from '../../protocol/client/write-frame.ts';
import { FRAME_HEADER_BYTES, Status, WRITE_HEADER_BYTES } from '../../protocol/constants.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { decodeFields, encodeValue } from '../../protocol/msgpack/msgpack.ts';
import type { LocalNode } from '../node/8-api/requests/requests.ts';
import type { Sink } from '../node/0-base/loop/replies.ts';
import { INTERNALS } from '../node/8-api/requests/internals.ts';

/** The size of the msgpack header that a session stores with its nonce. */
const NONCE_HEADER_BYTES = 2;
const MAX_REMEMBERED = 64;

/**
 * Confines a connection to its own user's sessions. Session IDs follow the clock and can be guessed, and whoever names a
 * session can read its answers or end it. So the nonce of each begins with a tag of its owner.
 */
export class SessionOwners implements Sink {
  readonly out: ByteWriter = new ByteWriter(64);
  readonly tag: Buffer;
  readonly #node: LocalNode;
  readonly #client: Sink;
  /** Sessions that are known to be the user's. This node may pass on the answer that opens one before it applies that. */
  readonly #own = new Set<number>();
  #last = 0;

  constructor(node: LocalNode, client: Sink, tag: Buffer) {
    this.#node = node;
    this.#client = client;
    this.tag = tag;
  }

  /** Returns `ok` if the user may use a session, or else the answer. */
  check(session: number): Status {
    if (session === this.#last || session === 0) return Status.ok;
    if (!this.#own.has(session)) {
      const nonce = this.#node[INTERNALS].replica.nonceOf(session);
      if (nonce === undefined) return Status.busy;
      if (nonce?.startsWith(this.tag.toString('latin1'), NONCE_HEADER_BYTES) !== true)
        return Status.sessionExpired;
      this.#remember(session);
    }
    this.#last = session;
    return Status.ok;
  }

  /**
   * Submits an `openSession` frame with the user's tag.
   *
   * @throws CordwoodError if its body cannot be read
   */
  open(bytes: Uint8Array, start: number, end: number): void {
    const body = start + WRITE_HEADER_BYTES;
    const excess = excessOfFields(bytes, body, end);
    if (excess !== null) throw new CordwoodError('PROTOCOL_ERROR', `openSession: ${excess}`);
    const fields = body === end ? null : decodeFields(bytes, body, end, 'openSession');
    const given = fields?.has('nonce') === true ? encodeValue(fields.get('nonce')) : randomBytes(16);
    const nonce = Buffer.concat([this.tag, createHash('sha256').update(given).digest()]);
    const ttlMs = fields?.has('ttlMs') === true ? fields.integer('ttlMs') : undefined;
    const withLevel = fields?.has('withLevel') === true && fields.get('withLevel') === true;
    const frame = new ByteWriter(128);
    encodeOpenSession(frame, frameRequestId(bytes, start), { ttlMs, nonce, ...(withLevel && { withLevel }) });
    this.#node.submit(frame.buffer, 0, frame.position, this);
  }

  flush(): void {
    const { buffer, position } = this.out;
    for (let at = 0, end: number; at < position; at = end) {
      end = frameEnd(buffer, at);
      if (frameFlags(buffer, at) === Status.ok)
        this.#remember(decodeOpenedSession(buffer, at + FRAME_HEADER_BYTES, end).id);
    }
    this.#client.out.bytes(buffer, 0, position);
    this.out.clear();
    this.#client.flush();
  }

  #remember(session: number): void {
    if (this.#own.size === MAX_REMEMBERED) this.#own.delete(this.#own.values().next().value!);
    this.#own.add(session);
  }
}
