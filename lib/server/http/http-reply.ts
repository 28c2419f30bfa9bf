import { CordwoodError } from '../../../protocol/errors.ts';
import type { ErrorCode, Outcome } from '../../../protocol/errors.ts';
import { writeJson } from '../json/json-thread.ts';
import { scalarOf } from '../../operations/encoded-value.ts';
import { BYTES, JSON_TYPE, TEXT } from './content-types.ts';
import type { Form } from './reply-form.ts';

export interface Reply {
  readonly status: number;
  /** Content type; absent only if there is no body. */
  readonly type?: string;
  readonly body?: string | Uint8Array;
  /** Bytes that are produced while they are sent, in place of `body`. If that fails, the connection is closed. */
  readonly stream?: ReplyStream;
  readonly headers?: Readonly<Record<string, string>>;
}

export interface ReplyStream extends AsyncIterable<Uint8Array> {
  /** Set if the stream does not end by itself: it is closed when the client disconnects or the server closes. */
  readonly endless?: boolean;
  /** Called if the stream is not read to its end. */
  close(): void;
}

/** A reply of one line of text, or the same content as JSON. */
export function lineReply(status: number, form: Form, line: string | number, json: object): Reply {
  if (form === 'json') return jsonReply(status, json);
  return { status, type: TEXT, body: `${line}\n` };
}

export function jsonReply(status: number, json: object, headers?: Readonly<Record<string, string>>): Reply {
  const reply = { status, type: JSON_TYPE, body: `${JSON.stringify(json)}\n` };
  return headers === undefined ? reply : { ...reply, headers };
}

/**
 * A reply with a value of a stack. As text, a string is sent unchanged and other values as JSON, followed by a newline.
 * A bin value has no text form, so only its bytes are sent.
 */
export async function valueReply(form: Form, value: Uint8Array): Promise<Reply> {
  if (form === 'json')
    return { status: 200, type: JSON_TYPE, body: await writeJson(value, '{"value":', '}\n') };
  const { type, bytes } = scalarOf(value);
  if (type === 'bin') return { status: 200, type: BYTES, body: bytes };
  if (form === 'bytes')
    return { status: 200, type: BYTES, body: type === 'str' ? bytes : await writeJson(value, '', '') };
  const body = type === 'str' ? Buffer.concat([bytes, NEWLINE]) : await writeJson(value, '', '\n');
  return { status: 200, type: TEXT, body };
}

const NEWLINE = Buffer.from('\n');

/** The reply for an empty stack. */
export const emptyReply: Reply = { status: 204 };

/** The reply for any failure, whatever form was requested. */
export function errorReply(
  status: number,
  code: string,
  message: string,
  outcome: Outcome = 'not_applied',
  headers?: Readonly<Record<string, string>>,
): Reply {
  return jsonReply(status, { error: { code, message, outcome } }, headers);
}

/** Thrown for a request whose reply is known, if the error code alone would lead to another status. */
export class RefusedRequest extends Error {
  readonly reply: Reply;

  constructor(reply: Reply) {
    super(`refused with ${reply.status}`);
    this.reply = reply;
  }
}

const STATUS_OF_CODE: Partial<Record<ErrorCode, number>> = {
  MALFORMED: 400,
  BAD_COMMAND: 400,
  BAD_OPTION: 400,
  UNSUPPORTED: 400,
  UNAUTHENTICATED: 401,
  UNAUTHORIZED: 403,
  NOT_FOUND: 404,
  LIMIT: 409,
  CONFLICT: 412,
  COMPACTED: 410,
  CHANGE_PENDING: 409,
  CONFIG_MISMATCH: 409,
  WOULD_LOSE_QUORUM: 409,
  ID_RETIRED: 409,
  NOT_EMPTY: 409,
  INCARNATION_CHANGED: 409,
  WRONG_CLUSTER: 409,
  WRONG_NODE: 409,
  UNREACHABLE: 502,
  TOO_LARGE: 413,
  KEY_REUSED: 422,
  JOB_FAILED: 424,
  BUSY: 429,
  SESSION_FULL: 429,
  OUTCOME_UNKNOWN: 504,
};

/** Returns the reply for an error from a handler. Any error but a `CordwoodError` is a bug in this program. */
export function failureReply(error: unknown): Reply {
  if (error instanceof RefusedRequest) return error.reply;
  if (!CordwoodError.is(error)) return errorReply(500, 'INTERNAL', 'this node could not answer', 'unknown');
  const { code, message, outcome } = error;
  // All other errors happened on the way to the cluster: the client can try again, at this node or another.
  const status = outcome === 'unknown' ? 504 : (STATUS_OF_CODE[code] ?? 503);
  return errorReply(status, code, message, outcome, status === 503 || status === 429 ? RETRY : undefined);
}

const RETRY = { 'retry-after': '1' };
