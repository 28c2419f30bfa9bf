import type { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { Kind, Status } from '../../../../protocol/constants.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import type { MergedKindName } from '../operations.ts';
import { MAX_RESPONSE_DEPTH, msgpackEnd } from '../../../../protocol/msgpack/msgpack-scan.ts';
import { decodeOrKeep } from '../../../machine/shared/answer-value.ts';
import { NotText } from '../../../machine/shared/operation-codec.ts';
import type { CallMaker } from '../../../client/calls/call-maker.ts';
import { type CallRoute, type Decode, Retry } from '../../../client/calls/call.ts';
import { cannotObey } from '../../../client/calls/check-call.ts';
import { writeKey } from '../../../client/calls/request-body.ts';
import type { Routes } from '../../../client/calls/routes.ts';
import type { RequestWriter } from '../../../client/dispatch/request-writer.ts';
import type { CallOptions, CommandOptions } from '../../../client/options.ts';
import type { Calls } from '../../../client/part-calls.ts';

/** The first byte of a msgpack array with two elements. */
const PAIR = 0x92;

/** The parts of a client that send calls for CRDT data. */
export interface CrdtCallsDeps {
  readonly maker: CallMaker;
  readonly routes: Pick<Routes, 'toService'>;
  readonly requests: Pick<RequestWriter, 'admin'>;
}

/** Sends the requests for CRDT data. They are repeated if their answers are lost, except for additions. */
export class CrdtCalls implements Calls {
  /** Numbers of the members that the last answering node was not connected to. */
  unheard: readonly number[] = [];
  readonly read: Calls['read'];
  readonly write: Calls['write'];
  /**
   * Sends additions without retries. A retry could count twice, even with an idempotency key, because the
   * next node may not know the key yet.
   */
  readonly additions: Calls;
  readonly #deps: CrdtCallsDeps;

  constructor(deps: CrdtCallsDeps) {
    this.#deps = deps;
    const reads = deps.routes.toService(Kind.mergedRead);
    this.read = (options, ...request) => {
      if ((options?.level ?? 'local') !== 'local')
        return Promise.reject(cannotObey('level', 'CRDT data is always read from the connected node'));
      return this.#send(reads, options, ...request);
    };
    this.write = this.#writer(Retry.always);
    this.additions = { read: this.read, write: this.#writer(Retry.never) };
  }

  async drop(kind: MergedKindName, name: string, options?: CommandOptions): Promise<void> {
    await this.#deps.requests.admin({ op: 'mergedDrop', kind, name }, 'adminOnce', options);
  }

  #writer(retry: Retry): Calls['write'] {
    const { routes } = this.#deps;
    const plain = routes.toService(Kind.mergedWrite, { isWrite: true, retry });
    const keyed = routes.toService(Kind.keyedMergedWrite, { isWrite: true, retry });
    return (options, decode, writeBody) => {
      const key = options?.idempotencyKey;
      if (key === undefined) return this.#send(plain, options, decode, writeBody);
      return this.#send(keyed, options, decode, (out) => {
        writeKey(out, key);
        writeBody(out);
      });
    };
  }

  #send<T>(
    route: CallRoute,
    options: CallOptions | undefined,
    decode: Decode<T>,
    writeBody: (out: ByteWriter) => void,
  ): Promise<T> {
    const write = (out: ByteWriter): void => {
      try {
        writeBody(out);
      } catch (error) {
        // A node would refuse the invalid text with the same code.
        throw error instanceof NotText ? new CordwoodError('BAD_COMMAND', error.message) : error;
      }
    };
    return this.#deps.maker.make(route, 64, write, this.#unwrapping(decode), options);
  }

  /** Splits an answer `[result, unheard]`, and leaves its result to `decode`. */
  #unwrapping<T>(decode: Decode<T>): Decode<T> {
    return (status, bytes, start, end) => {
      if (status !== Status.ok) return decode(status, bytes, start, end);
      const next = bytes[start] === PAIR ? msgpackEnd(bytes, start + 1, end, MAX_RESPONSE_DEPTH) : -1;
      const unheard = next < 0 ? null : decodeOrKeep(bytes, next, end);
      if (!Array.isArray(unheard))
        throw new CordwoodError('PROTOCOL_ERROR', 'the response is not a valid CRDT response');
      this.unheard = unheard as number[];
      return decode(status, bytes, start + 1, next);
    };
  }
}
