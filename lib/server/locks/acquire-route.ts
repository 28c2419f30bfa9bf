import { createHash, randomBytes } from 'node:crypto';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { DEFAULT_LEASE_MS, LockOp, MAX_LOCK_OWNER_BYTES } from '../../../protocol/machines/locks.ts';
import { decodeValue, encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import type { Client } from '../../client/index.ts';
import { claimForOwner } from '../../client/locks/claim-for-owner.ts';
import type { PartCalls } from '../../client/part-calls.ts';
import { systemRuntime } from '../../util/runtime.ts';
import { JsonFields } from '../http/bodies/http-json.ts';
import { errorReply, lineReply, type Reply } from '../http/http-reply.ts';
import type { Request } from '../http/http-request.ts';
import { sendCommand, sendQuery } from '../http/part-requests.ts';
import { decoded } from '../http/path-and-query.ts';
import { whileConnected } from '../http/while-connected.ts';

const NOTHING = Buffer.from('{}');
const FIELDS = ['owner', 'ttlMs', 'waitMs', 'permits', 'delayMs', 'value'];

/** Claims a lock for the caller, who then renews it. If the caller disconnects while it waits, the claim is removed. */
export async function acquire(client: Client, request: Request): Promise<Reply> {
  const { body, call, segments } = request;
  const name = decoded(segments[2]);
  const fields = await JsonFields.read(body.length === 0 ? NOTHING : body, FIELDS);
  const number = (field: string): number | undefined =>
    fields.has(field) ? fields.integer(field) : undefined;
  const { timeoutMs, idempotencyKey } = call;
  const waitMs = Math.min(number('waitMs') ?? 0, timeoutMs);
  const owner = fields.has('owner') ? fields.text('owner') : ownerOf(idempotencyKey);
  const wanted = {
    name,
    owner: owner ?? randomBytes(16).toString('hex'),
    isPrivate: owner === undefined,
    ttlMs: number('ttlMs') ?? DEFAULT_LEASE_MS,
    permits: number('permits'),
    delayMs: number('delayMs'),
    value: fields.has('value') ? decodeValue(fields.value('value')) : undefined,
  };
  call.onCommand?.(encodeValue([LockOp.acquire, name]));
  const claim = await whileConnected(request, (signal) =>
    claimForOwner(callsOf(client), wanted, waitMs, { idempotencyKey, signal, timeoutMs }),
  );
  if (claim === null)
    return errorReply(
      409,
      'CONFLICT',
      `the lock ${JSON.stringify(name)} is held by another client: try again, or wait for it with "waitMs"`,
    );
  const { token, endMs } = claim;
  const json = { owner: wanted.owner, token, endMs };
  return lineReply(200, request.form('json'), `${token}\t${wanted.owner}`, json);
}

/** A request that is repeated with its idempotency key has the same owner. */
function ownerOf(key: string | undefined): string | undefined {
  if (key === undefined || Buffer.byteLength(key) <= MAX_LOCK_OWNER_BYTES) return key;
  return createHash('sha256').update(key).digest('hex');
}

function callsOf(client: Client): PartCalls {
  const bodyOf = (writeBody: (out: ByteWriter) => void): Uint8Array => {
    const out = new ByteWriter(128);
    writeBody(out);
    return out.take();
  };
  return {
    runtime: systemRuntime,
    turnNow: () => systemRuntime.now(),
    answeredMs: () => systemRuntime.now(),
    write: async (options, decode, writeBody) => {
      const { status, body } = await sendCommand(client, bodyOf(writeBody), options);
      return decode(status, body, 0, body.length);
    },
    read: async (options, decode, writeBody) => {
      const { status, body } = await sendQuery(client, bodyOf(writeBody), options);
      return decode(status, body, 0, body.length);
    },
  };
}
