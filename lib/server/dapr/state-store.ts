import { MAX_TRANSACTION_STEPS } from '../../../protocol/machines/maps.ts';
import type { Client, MapEntry, ReplicatedMap } from '../../client/index.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { CallError, etagError, toCallError } from './call-error.ts';
import type { Entry, Operation, SetRequest, WriteRequest } from './messages.ts';
import { type Leavable, RepeatedWrites } from './repeated-writes.ts';
import { fromStored } from './stored-bytes.ts';
import { revisionForSet, revisionOf, toTransaction, ttlOf, valueOf } from './write-request.ts';

/** The features of the store, as Dapr names them. */
export const STATE_FEATURES: readonly string[] = ['ETAG', 'TRANSACTIONAL', 'TTL'];
/** Each operation of a transaction needs a change, and perhaps a condition. */
export const MAX_OPERATIONS: number = MAX_TRANSACTION_STEPS / 2;
/** `CONSISTENCY_EVENTUAL`. */
const EVENTUAL = 1;
/** Dapr's gRPC client refuses a larger answer as a whole. */
const MAX_ANSWER_BYTES = 4 << 20;
/** More than the ETag, expiry time and framing of an item take, and more than `NO_ROOM` does. */
const ITEM_BYTES = 96;
const NO_ROOM = 'TOO_LARGE: bulk answers have at most 4 MiB: read this key by itself';

type BulkItem = { readonly key: string; readonly error?: string } & Entry;

/** A Dapr state store: a map, whose revisions are the ETags. */
export class StateStore {
  readonly #map: ReplicatedMap;
  readonly #repeated: RepeatedWrites;

  constructor(client: Client, name: string, repeated: RepeatedWrites) {
    this.#map = client.map(`dapr:${name}`);
    this.#repeated = repeated;
  }

  async get(key: string, consistency: number): Promise<Entry> {
    const level = consistency === EVENTUAL ? 'local' : undefined;
    return toEntry(await this.#map.entry(key, { level }));
  }

  /** Returns an answer for each key: its entry, or why it cannot be read or does not fit into the answer. */
  async bulkGet(
    items: readonly { readonly key: string; readonly consistency: number }[],
  ): Promise<BulkItem[]> {
    const entries = items.map(async ({ key, consistency }): Promise<BulkItem> => {
      try {
        return { key, ...(await this.get(key, consistency)) };
      } catch (error) {
        return { key, error: toCallError(error).message };
      }
    });
    let room = items.reduce((rest, { key }) => rest - Buffer.byteLength(key) - ITEM_BYTES, MAX_ANSWER_BYTES);
    return (await Promise.all(entries)).map((item) => {
      const bytes = item.data?.length ?? Buffer.byteLength(item.error ?? '');
      if (bytes > Math.max(room, NO_ROOM.length)) return { key: item.key, error: NO_ROOM };
      room -= bytes;
      return item;
    });
  }

  async set(call: Leavable, request: SetRequest): Promise<void> {
    const ifRevision = revisionForSet(request);
    const ttlMs = ttlOf(request);
    await this.#write(call, request, ifRevision !== undefined, () =>
      this.#map.put(request.key, valueOf(request), { ifRevision, ttlMs }),
    );
  }

  async delete(call: Leavable, request: WriteRequest): Promise<void> {
    const ifRevision = revisionOf(request);
    await this.#write(call, request, ifRevision !== undefined, () =>
      this.#map.delete(request.key, { ifRevision }),
    );
  }

  /** Sets each entry separately. If some fail, rejects with the first error, after all others have been set. */
  bulkSet(call: Leavable, items: readonly SetRequest[]): Promise<void> {
    const shared = sharedCall(call);
    return each(items, (item) => this.set(shared, item));
  }

  /** Like `bulkSet`. */
  bulkDelete(call: Leavable, items: readonly WriteRequest[]): Promise<void> {
    const shared = sharedCall(call);
    return each(items, (item) => this.delete(shared, item));
  }

  /** Carries out all operations or none. */
  async transact(call: Leavable, operations: readonly Operation[]): Promise<void> {
    const transaction = toTransaction(operations);
    if (transaction.changes.length === 0) return;
    const hasCondition = transaction.conditions!.length > 0;
    await this.#write(call, operations, hasCondition, () => this.#map.transact(transaction));
  }

  #write(
    call: Leavable,
    request: unknown,
    hasCondition: boolean,
    write: () => Promise<unknown>,
  ): Promise<void> {
    return this.#repeated.run(call, [this.#map.name, request], hasCondition, async () => {
      try {
        await write();
      } catch (error) {
        if (CordwoodError.is(error) && error.code === 'CONFLICT') throw etagError('mismatch', error.message);
        throw error;
      }
    });
  }
}

function toEntry(entry: MapEntry | undefined): Entry {
  if (entry === undefined) return {};
  const { endMs, revision, value } = entry;
  return {
    data: fromStored(value),
    etag: { value: String(revision) },
    ...(endMs === undefined ? {} : { metadata: { ttlExpireTime: new Date(endMs).toISOString() } }),
  };
}

/**
 * Many writes share one call. This lets them listen for its end, although the call itself allows only a few listeners.
 */
function sharedCall(call: Leavable): Leavable {
  const listeners: (() => void)[] = [];
  call.once('cancelled', () => {
    for (const listener of listeners) listener();
  });
  return { once: (_, listener) => listeners.push(listener) };
}

async function each<Item extends WriteRequest>(
  items: readonly Item[],
  write: (item: Item) => Promise<void>,
): Promise<void> {
  const ends = await Promise.allSettled(items.map(write));
  const failed = ends.findIndex(({ status }) => status === 'rejected');
  if (failed === -1) return;
  const { status, message, statusDetails } = toCallError((ends[failed] as PromiseRejectedResult).reason);
  const count = ends.filter(({ status }) => status === 'rejected').length;
  const text = `${count} of ${items.length} failed, the first with the key ${JSON.stringify(items[failed]!.key)}: `;
  throw new CallError(status, `${text}${message}`, statusDetails);
}
