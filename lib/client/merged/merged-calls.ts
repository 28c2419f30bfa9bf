import { type ByteWriter, copyOf } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { MergedKindName } from '../../../protocol/machines/merged.ts';
import { skipValue } from '../../../protocol/msgpack/msgpack-scan.ts';
import { writeValue } from '../../../protocol/msgpack/msgpack.ts';
import { decodeOrKeep, machineError } from '../../machine/shared/answer-value.ts';
import type { CallMaker } from '../calls/call-maker.ts';
import type { Decode } from '../calls/call.ts';
import { writeKey } from '../calls/request-body.ts';
import type { Route, Routes } from '../calls/routes.ts';
import type { ClusterAdmin } from '../cluster-admin.ts';
import type { CallOptions, CommandOptions } from '../options.ts';

/** The parts of a client that send calls for merged data. */
export interface MergedCarriers {
  readonly maker: CallMaker;
  readonly routes: Pick<Routes, 'mergedRead' | 'mergedWrite' | 'mergedPut' | 'keyedMergedWrite'>;
  readonly admin: Pick<ClusterAdmin, 'dropMerged'>;
}

/** A page of a list: whether more follows, and its items. */
export type MergedPage<Item> = readonly [more: boolean, items: readonly Item[]];

/** An answer whose value is not decoded. */
export interface EncodedAnswer {
  /** Null: there is no item with that name. */
  readonly value: Uint8Array | null;
  readonly unheard: readonly number[];
}

/** Sends the requests of the handles for merged data. */
export class MergedCalls {
  /** Numbers of the members that the last answering node was not connected to. */
  unheard: readonly number[] = [];
  readonly #carriers: MergedCarriers;
  readonly #decode: Decode<unknown>;

  constructor(carriers: MergedCarriers) {
    this.#carriers = carriers;
    this.#decode = (status, bytes, start, end) => {
      if (status === Status.notFound) return undefined;
      if (status !== Status.ok) throw machineError(status, bytes, start, end);
      const answer = decodeOrKeep(bytes, start, end);
      if (!Array.isArray(answer) || !Array.isArray(answer[1]))
        throw new CordwoodError('PROTOCOL_ERROR', 'the answer is not one about merged data');
      this.unheard = answer[1] as number[];
      return answer[0] as unknown;
    };
  }

  /** Sends a change that would count twice if it were applied twice. */
  add<T>(command: readonly unknown[], { idempotencyKey, ...options }: CommandOptions = {}): Promise<T> {
    const { routes } = this.#carriers;
    if (idempotencyKey === undefined) return this.#make(routes.mergedWrite, command, options);
    return this.#make(routes.keyedMergedWrite, command, options, (out) => {
      writeKey(out, idempotencyKey);
    });
  }

  /** Sends a change that may be applied twice, so the client repeats it if its answer is lost. */
  put<T>(command: readonly unknown[], options: CallOptions = {}): Promise<T> {
    return this.#make(this.#carriers.routes.mergedPut, command, options);
  }

  ask<T>(query: readonly unknown[], options: CallOptions = {}): Promise<T> {
    return this.#make(this.#carriers.routes.mergedRead, query, options);
  }

  /** Sends an encoded request. Gateways use it, because they pass values on without decoding them. */
  pass(
    how: 'add' | 'put' | 'ask',
    request: Uint8Array,
    options: CommandOptions = {},
  ): Promise<EncodedAnswer> {
    const { maker, routes } = this.#carriers;
    const { idempotencyKey, ...call } = options;
    const isKeyed = how === 'add' && idempotencyKey !== undefined;
    const route = isKeyed
      ? routes.keyedMergedWrite
      : { add: routes.mergedWrite, put: routes.mergedPut, ask: routes.mergedRead }[how];
    const writeBody = (out: ByteWriter): void => {
      if (isKeyed) writeKey(out, idempotencyKey);
      out.bytes(request);
    };
    return maker.make(route, request.length, writeBody, decodeEncoded, call);
  }

  /**
   * Yields all items of a list, page by page. `query` is complete except for its last part, the text after which a page
   * begins.
   */
  async *list<Item>(
    query: readonly unknown[],
    textOf: (item: Item) => string,
    options?: CallOptions,
  ): AsyncGenerator<Item, void, undefined> {
    for (let after: string | null = null; ;) {
      const [more, items]: MergedPage<Item> = await this.ask([...query, after], options);
      yield* items;
      if (!more) return;
      after = textOf(items.at(-1)!);
    }
  }

  drop(kind: MergedKindName, name: string, options?: CallOptions): Promise<void> {
    return this.#carriers.admin.dropMerged(kind, name, options);
  }

  #make<T>(
    route: Route,
    request: readonly unknown[],
    options: CallOptions,
    writeHead?: (out: ByteWriter) => void,
  ): Promise<T> {
    const writeBody = (out: ByteWriter): void => {
      writeHead?.(out);
      writeValue(out, request);
    };
    return this.#carriers.maker.make(route, 64, writeBody, this.#decode as Decode<T>, options);
  }
}

/** Splits an answer `[value, unheard]`. */
function decodeEncoded(status: number, bytes: Uint8Array, start: number, end: number): EncodedAnswer {
  if (status === Status.notFound) return { value: null, unheard: [] };
  if (status !== Status.ok) throw machineError(status, bytes, start, end);
  const next = skipValue(bytes, start + 1, end);
  return { value: copyOf(bytes, start + 1, next), unheard: decodeOrKeep(bytes, next, end) as number[] };
}
