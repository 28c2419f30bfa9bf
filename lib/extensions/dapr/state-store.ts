import { CordwoodError } from '../../../protocol/errors.ts';
import { MAX_TRANSACTION_STEPS, MAX_TTL_MS } from '../../data/maps/operations.ts';
import type { Client } from '../../built-in/client.ts';
import type { MapChange, MapCondition, MapEntry, MapTransaction } from '../../data/maps/client/map-codec.ts';
import type { ReplicatedMap } from '../../data/maps/client/replicated-map.ts';
import { CallError, etagError, toCallError } from './call-error.ts';
import {
  type Entry,
  FIRST_WRITE,
  fromStored,
  type StateOperation,
  type SetRequest,
  toStored,
  type WriteRequest,
} from './messages.ts';
import { type Leavable, RepeatedWrites } from './repeated-writes.ts';
import { givenOf } from '../../util/check-options.ts';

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
const NO_ROOM = 'TOO_LARGE: bulk answers have at most 4 MiB: read this key separately';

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
      this.#map.put(request.key, toStored(request.value), givenOf({ ifRevision, ttlMs })),
    );
  }

  async delete(call: Leavable, request: WriteRequest): Promise<void> {
    const ifRevision = revisionOf(request);
    await this.#write(call, request, ifRevision !== undefined, () =>
      this.#map.delete(request.key, givenOf({ ifRevision })),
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

  /** Applies all operations or none. */
  async transact(call: Leavable, operations: readonly StateOperation[]): Promise<void> {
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

/**
 * Returns the revision that the entry must have for a set; 0 if there must be no entry, undefined if there is no
 * condition.
 */
function revisionForSet(request: WriteRequest): number | undefined {
  return revisionOf(request) ?? (request.options?.concurrency === FIRST_WRITE ? 0 : undefined);
}

/** Like `revisionForSet`, for a delete. The condition that there must be no entry would be useless here. */
function revisionOf({ etag }: WriteRequest): number | undefined {
  const text = etag?.value ?? '';
  if (text === '') return undefined;
  if (/^[1-9]\d{0,15}$/.test(text)) return Number(text);
  throw etagError('invalid', `${JSON.stringify(text)} is not an ETag of this store`);
}

/** Returns the TTL of an entry; undefined if it does not expire. */
function ttlOf({ metadata }: WriteRequest): number | undefined {
  const text = metadata['ttlInSeconds'];
  if (text === undefined || text === '') return undefined;
  const seconds = /^-?\d+$/.test(text) ? Number(text) : NaN;
  if (!(seconds >= -1 && seconds * 1000 <= MAX_TTL_MS))
    throw new CallError(
      'INVALID_ARGUMENT',
      `ttlInSeconds must be a whole number from -1 to ${Math.floor(MAX_TTL_MS / 1000)}, not ${JSON.stringify(text)}`,
    );
  return seconds > 0 ? seconds * 1000 : undefined;
}

/**
 * Returns operations as one transaction. A map checks all conditions first, but Dapr applies each condition to the
 * state after the preceding operations. So a condition on a key that the transaction has already changed is checked
 * here.
 */
function toTransaction(operations: readonly StateOperation[]): MapTransaction {
  const conditions: MapCondition[] = [];
  const changes: MapChange[] = [];
  /** Whether each changed key exists after the operations so far. */
  const isThere = new Map<string, boolean>();
  for (const operation of operations) {
    const isSet = operation.request === 'set';
    const request = isSet ? operation.set : operation.delete;
    const { key } = request;
    const revision = isSet ? revisionForSet(request) : revisionOf(request);
    const known = isThere.get(key);
    if (revision !== undefined && known === undefined) conditions.push({ key, revision });
    else if (revision !== undefined && (known === true || revision > 0))
      throw etagError(
        'mismatch',
        `an earlier operation of the transaction has changed ${JSON.stringify(key)}`,
      );
    changes.push(
      isSet ? { key, value: toStored(operation.set.value), ttlMs: ttlOf(request) } : { key, delete: true },
    );
    isThere.set(key, isSet);
  }
  return { conditions, changes };
}
