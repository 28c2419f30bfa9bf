import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { Merged, type MergedKindName } from '../../../protocol/machines/merged.ts';
import { skipValue } from '../../../protocol/msgpack/msgpack-scan.ts';
import type { Fields, Operation } from '../../../protocol/machines/operation.ts';
import { decodePlain } from '../../machine/shared/answer-value.ts';
import { NotText } from '../../machine/shared/operation-codec.ts';
import type { CallMaker } from '../calls/call-maker.ts';
import type { Decode } from '../calls/call.ts';
import { writeKey } from '../calls/request-body.ts';
import type { Routes } from '../calls/routes.ts';
import type { ClusterAdmin } from '../cluster-admin.ts';
import type { CallOptions, CommandOptions } from '../options.ts';
import { call, type Calls, listItems } from '../part-calls.ts';

/** The first byte of an array of two. */
const PAIR = 0x92;

/** The parts of a client that send calls for merged data. */
export interface MergedCarriers {
  readonly maker: CallMaker;
  readonly routes: Pick<Routes, 'mergedRead' | 'mergedWrite' | 'mergedPut' | 'keyedMergedWrite'>;
  readonly admin: Pick<ClusterAdmin, 'dropMerged'>;
}

/** Sends the requests of the handles for merged data. */
export class MergedCalls {
  /** Numbers of the members that the last answering node was not connected to. */
  unheard: readonly number[] = [];
  readonly #carriers: MergedCarriers;

  constructor(carriers: MergedCarriers) {
    this.#carriers = carriers;
  }

  call<T>(operation: Operation, fields: Fields, options: CommandOptions | undefined): Promise<T> {
    return call(this.of(operation), operation, fields, options);
  }

  list<Item>(
    operation: Operation,
    fields: Fields,
    options: CallOptions | undefined,
  ): AsyncGenerator<Item, void, undefined> {
    return listItems(this.of(operation), operation, fields, options);
  }

  drop(kind: MergedKindName, name: string, options?: CallOptions): Promise<void> {
    return this.#carriers.admin.dropMerged(kind, name, options);
  }

  /** Returns the way for the requests of an operation. Only an addition would count twice, so all others are repeated. */
  of(operation: Operation): Calls {
    const { maker, routes } = this.#carriers;
    const send: Calls['write'] = (given, decode, writeBody) => {
      const { idempotencyKey, ...options } = given ?? {};
      const isAddition = operation === Merged.add;
      const isKeyed = isAddition && idempotencyKey !== undefined;
      const usual =
        operation.right === 'read' ? routes.mergedRead : isAddition ? routes.mergedWrite : routes.mergedPut;
      const write = (out: ByteWriter): void => {
        if (isKeyed) writeKey(out, idempotencyKey);
        try {
          writeBody(out);
        } catch (error) {
          // Programs know this code from the nodes, which earlier clients left the check to.
          throw error instanceof NotText ? new CordwoodError('BAD_COMMAND', error.message) : error;
        }
      };
      return maker.make(
        isKeyed ? routes.keyedMergedWrite : usual,
        64,
        write,
        this.#unwrapping(decode),
        options,
      );
    };
    return { write: send, read: send };
  }

  /** Splits an answer `[result, unheard]`, and leaves its result to `decode`. */
  #unwrapping<T>(decode: Decode<T>): Decode<T> {
    return (status, bytes, start, end) => {
      if (status !== Status.ok) return decode(status, bytes, start, end);
      const next = bytes[start] === PAIR ? skipValue(bytes, start + 1, end) : -1;
      const unheard = next === -1 ? null : decodePlain(bytes, next, end);
      if (!Array.isArray(unheard))
        throw new CordwoodError('PROTOCOL_ERROR', 'the answer is not one about merged data');
      this.unheard = unheard as number[];
      return decode(status, bytes, start + 1, next);
    };
  }
}
