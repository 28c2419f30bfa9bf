import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { decodeErrorBody, frameFlags } from '../../../protocol/client/client-codec.ts';
import { FRAME_HEADER_BYTES, Status } from '../../../protocol/constants.ts';
import { decodeValue } from '../../../protocol/msgpack/msgpack.ts';
import type { Sink } from '../../node/0-base/loop/replies.ts';
import type { Reply } from '../routes/http-reply.ts';
import type { AuditActor, AuditEvent, AuditLog } from './audit-log.ts';

/** The answer to an admin request. */
interface AdminResult {
  readonly configIndex?: number;
  readonly plan?: { readonly steps?: readonly string[] };
}

/**
 * Passes the answer to one admin frame, or to the drop of a namespace, on to the client's sink and records it. If the client has disconnected in the
 * meantime, its change is still recorded.
 */
export class AuditedAdmin implements Sink {
  readonly out: ByteWriter = new ByteWriter(512);
  readonly #audit: AuditLog;
  readonly #event: Omit<AuditEvent, 'outcome'>;
  readonly #forward: (response: Uint8Array) => void;

  /** @param forward called with the response frame */
  constructor(audit: AuditLog, event: Omit<AuditEvent, 'outcome'>, forward: (response: Uint8Array) => void) {
    this.#audit = audit;
    this.#event = event;
    this.#forward = forward;
  }

  flush(): void {
    const response = this.out.take();
    if (response.length === 0) return;
    this.#audit.record({ ...this.#event, ...outcomeOf(response) });
    this.#forward(response);
  }
}

/** Returns the fields of an admin frame besides `op` and its idempotency key. */
export function fieldsOfAdminFrame(frame: Uint8Array): unknown {
  try {
    const {
      op: _,
      idempotencyKey: __,
      ...fields
    } = decodeValue(frame, FRAME_HEADER_BYTES) as Record<string, unknown>;
    return fields;
  } catch {
    return undefined;
  }
}

function outcomeOf(response: Uint8Array): Pick<AuditEvent, 'outcome' | 'code' | 'configIndex' | 'plan'> {
  const status = frameFlags(response, 0);
  if (status === Status.ok) return { outcome: 'ok', ...detailsOf(decodeValue(response, FRAME_HEADER_BYTES)) };
  const { code } = decodeErrorBody(response, 0, response.length);
  return { outcome: status === Status.unknown ? 'unknown' : 'refused', code };
}

/** Records the reply to an admin request that came over HTTP. */
export function recordAdminReply(
  audit: AuditLog,
  actor: AuditActor,
  action: string,
  body: Uint8Array,
  reply: Reply,
): void {
  const result = jsonOf(reply.body) as (AdminResult & { error?: { code: string; outcome: string } }) | null;
  const event = { actor, action, target: jsonOf(body) ?? undefined };
  const error = result?.error;
  if (error === undefined) audit.record({ ...event, outcome: 'ok', ...detailsOf(result) });
  else
    audit.record({
      ...event,
      outcome: error.outcome === 'unknown' ? 'unknown' : 'refused',
      code: error.code,
    });
}

function detailsOf(value: unknown): Pick<AuditEvent, 'configIndex' | 'plan'> {
  const { configIndex, plan } = (value ?? {}) as AdminResult;
  return { configIndex, plan: plan?.steps };
}

function jsonOf(body: Reply['body']): unknown {
  try {
    return JSON.parse(Buffer.from(body ?? '').toString('utf8'));
  } catch {
    return null;
  }
}
