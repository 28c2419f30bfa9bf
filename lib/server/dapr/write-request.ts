import { MAX_TTL_MS } from '../../../protocol/machines/maps.ts';
import type { MapChange, MapCondition, MapTransaction } from '../../client/index.ts';
import { CallError, etagError } from './call-error.ts';
import { FIRST_WRITE, type Operation, type SetRequest, type WriteRequest } from './messages.ts';
import { toStored } from './stored-bytes.ts';

/**
 * Returns the revision that the entry must have for a set; 0 if there must be no entry, undefined if there is no
 * condition.
 */
export function revisionForSet(request: WriteRequest): number | undefined {
  return revisionOf(request) ?? (request.options?.concurrency === FIRST_WRITE ? 0 : undefined);
}

/** Like `revisionForSet`, for a delete. The condition that there must be no entry would be useless here. */
export function revisionOf({ etag }: WriteRequest): number | undefined {
  const text = etag?.value ?? '';
  if (text === '') return undefined;
  if (/^[1-9]\d{0,15}$/.test(text)) return Number(text);
  throw etagError('invalid', `${JSON.stringify(text)} is not an ETag of this store`);
}

/** Returns the time after which an entry ends by itself; undefined if it does not. */
export function ttlOf({ metadata }: WriteRequest): number | undefined {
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

export function valueOf({ value }: SetRequest): string | Buffer {
  return toStored(value);
}

/**
 * Returns operations as one transaction. A map checks all conditions first, but Dapr applies each condition to the
 * state after the preceding operations. So a condition on a key that the transaction has already changed is checked
 * here.
 */
export function toTransaction(operations: readonly Operation[]): MapTransaction {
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
      isSet ? { key, value: valueOf(operation.set), ttlMs: ttlOf(request) } : { key, delete: true },
    );
    isThere.set(key, isSet);
  }
  return { conditions, changes };
}
