import { MAX_QUERY_WAIT_MS } from '../../../protocol/constants.ts';
import { createHash, randomBytes } from 'node:crypto';
import { decodeValue } from '../../../protocol/msgpack/msgpack.ts';
import type { Fields, Result } from '../../../protocol/operations/operation.ts';
import { withKeyAdvice } from '../../client/calls/keyed-refusal.ts';
import type { Client } from '../../client/client.ts';
import { conflictOf, type RunOptions, sendOperation } from '../../operations/run-operation.ts';
import { claimForOwner, type OwnerRequest } from './client/claim-for-owner.ts';
import { Locks, MAX_LOCK_OWNER_BYTES } from './operations.ts';

/** Claims a lock for the caller, who then renews it. */
export async function acquire(client: Client, fields: Fields, call: RunOptions): Promise<Result> {
  const { onCommand, level: _, ...options } = call;
  const { waitMs = 0, value, ...terms } = fields as Partial<OwnerRequest> & { waitMs?: number };
  const known = terms.owner ?? ownerOf(call.idempotencyKey);
  const wanted = {
    ...terms,
    owner: known ?? randomBytes(16).toString('hex'),
    isPrivate: known === undefined,
    value: value === undefined ? undefined : decodeValue(value as Uint8Array),
  } as OwnerRequest;
  onCommand?.({ action: Locks.acquire.audit, target: wanted.name });
  const claim = await claimForOwner(client.partCalls, wanted, waitMs, options);
  if (claim !== null) return { owner: wanted.owner, ...claim };
  const conflict = conflictOf({ operation: Locks.acquire, fields });
  throw call.idempotencyKey === undefined ? conflict : withKeyAdvice(conflict);
}

/** A request that is repeated with its idempotency key has the same owner. */
function ownerOf(key: string | undefined): string | undefined {
  if (key === undefined || Buffer.byteLength(key) <= MAX_LOCK_OWNER_BYTES) return key;
  return createHash('sha256').update(key).digest('hex');
}

/** A waiting query is answered this long before its call times out. */
const MARGIN_MS = 200;
/** Extra time for the answer of a busy node, because a late answer is better than an error. */
const LATE_MS = 5_000;

/** With a token, the query waits until the newest holder has a different token. */
export function holders(client: Client, fields: Fields, call: RunOptions): Promise<Result | null> {
  // Only the first page waits.
  if (!('token' in fields) || fields['after'] !== undefined)
    return sendOperation(client, Locks.holders, fields, call);
  const waitMs = Math.min(Math.max(0, call.timeoutMs - MARGIN_MS), MAX_QUERY_WAIT_MS);
  const waiting = { ...call, timeoutMs: call.timeoutMs + LATE_MS, level: 'local' } as const;
  return sendOperation(client, Locks.holders, { ...fields, waitMs }, waiting);
}
