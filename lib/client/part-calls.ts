import type { ByteWriter } from '../../protocol/byte-writer.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { writeValue } from '../../protocol/msgpack/msgpack.ts';
import type { Runtime } from '../util/runtime.ts';
import type { Decode } from './calls/call.ts';
import type { CommandOptions, QueryOptions } from './options.ts';

/** How the handles of maps, locks and counters send their requests. */
export interface PartCalls {
  readonly runtime: Runtime;
  /** The clock as it was lately in this turn of the event loop. To look at it takes longer than to write a small request. */
  readonly turnNow: () => number;
  /** When the answer came that was read last. */
  readonly answeredMs: () => number;
  readonly write: <T>(
    options: CommandOptions | undefined,
    decode: Decode<T>,
    writeBody: (out: ByteWriter) => void,
  ) => Promise<T>;
  readonly read: <T>(
    options: QueryOptions | undefined,
    decode: Decode<T>,
    writeBody: (out: ByteWriter) => void,
  ) => Promise<T>;
}

/**
 * Returns the error for a request to a machine that has only commands of its own: it would take the request for one of
 * them.
 */
export function noParts(machine: string | undefined): CordwoodError {
  return new CordwoodError(
    'UNSUPPORTED',
    `the cluster runs the machine "${machine}", which has no maps, locks, queues or counters: ` +
      'use client.send() and client.ask(), or a machine that combine() makes of their parts',
  );
}

/** Lists items whose names begin with `prefix`, page by page, with the query `[op, prefix, after]`. */
export async function* listNamed<Info extends { readonly name: string }>(
  calls: PartCalls,
  op: number,
  prefix: string,
  decode: Decode<Info[]>,
  options: QueryOptions | undefined,
): AsyncGenerator<Info, void, undefined> {
  for (let after: string | null = null; ;) {
    const query = [op, prefix, after];
    const page: Info[] = await calls.read(options, decode, (out) => {
      writeValue(out, query);
    });
    yield* page;
    if (page.length === 0) return;
    after = page.at(-1)!.name;
  }
}
