import { Buffer } from 'node:buffer';
import { STATUS_CODES, type ServerResponse } from 'node:http';
import { SMALL_BYTES } from '../../../protocol/byte-writer.ts';
import { CordwoodError, type ErrorCode, type Outcome } from '../../../protocol/errors.ts';
import { writeJson } from '../conversions/json-thread.ts';
import { scalarOf } from '../../operations/encoded-value.ts';
import { BYTES, type Form, JSON_TYPE, TEXT } from './content-types.ts';
import { forRemoteCaller } from '../../util/remote-error.ts';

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
  /** Set if the stream never ends: it is closed when the client disconnects or the server closes. */
  readonly endless?: boolean;
  /** Called after the last piece. */
  trailers?(): Record<string, string>;
  /** Called if the stream is not read to its end. */
  close(): void;
}

/** A reply of one line of text, or the same content as JSON. */
export function lineReply(status: number, form: Form, line: string | number, json: object): Reply {
  if (form === 'json') return jsonReply(status, json);
  return { status, type: TEXT, body: `${line}\n` };
}

export function jsonReply(status: number, json: object, headers?: Reply['headers']): Reply {
  const reply = { status, type: JSON_TYPE, body: `${JSON.stringify(json)}\n` };
  return headers === undefined ? reply : { ...reply, headers };
}

/**
 * A reply with a value of a stack. As text, a string is sent unchanged and other values as JSON, followed by a newline.
 * A bin value has no text form, so only its bytes are sent.
 */
export function valueReply(form: Form, value: Uint8Array): Reply | Promise<Reply> {
  const text = form === 'text' ? shortAscii(value) : null;
  return text === null ? anyValueReply(form, value) : { status: 200, type: TEXT, body: `${text}\n` };
}

/** Returns the text of a small value if it is ASCII. Node sends a string in one piece with the headers. */
function shortAscii(value: Uint8Array): string | null {
  const tag = value[0]!;
  if (value.length > SMALL_BYTES || (tag !== 0xd9 && (tag & 0xe0) !== 0xa0)) return null;
  let text = '';
  for (let i = tag === 0xd9 ? 2 : 1; i < value.length; i++) {
    if (value[i]! >= 0x80) return null;
    text += String.fromCharCode(value[i]!);
  }
  return text;
}

async function anyValueReply(form: Form, value: Uint8Array): Promise<Reply> {
  if (form === 'json')
    return { status: 200, type: JSON_TYPE, body: await writeJson(value, '{"value":', '}\n') };
  // A view on a small array would cost more than this copy into Node's pool.
  const { type, bytes } = scalarOf(value.length <= SMALL_BYTES ? Buffer.from(value) : value);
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
  headers?: Reply['headers'],
  outcome: Outcome = 'not_applied',
  reason?: string,
): Reply {
  return jsonReply(status, { error: { code, message, outcome, reason } }, headers);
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
  RUN_FAILED: 424,
  RUN_CANCELLED: 424,
  RUN_HELD: 424,
  BUSY: 429,
  SESSION_FULL: 429,
  DATA_LOST: 500,
  OUTCOME_UNKNOWN: 504,
};

/** Returns the reply for an error from a handler. Any error but a `CordwoodError` is a bug in this program. */
export function failureReply(error: unknown): Reply {
  if (error instanceof RefusedRequest) return error.reply;
  if (!CordwoodError.is(error))
    return errorReply(
      500,
      'INTERNAL',
      "this node could not answer because of an internal error: see the node's log",
      undefined,
      'unknown',
    );
  const { code, message, outcome, reason } = forRemoteCaller(error);
  // All other errors happened on the way to the cluster: the client can try again, at this node or another.
  const status = outcome === 'unknown' ? 504 : (STATUS_OF_CODE[code] ?? 503);
  return errorReply(
    status,
    code,
    message,
    status === 503 || status === 429 ? RETRY : undefined,
    outcome,
    reason,
  );
}

/** The header of a refusal that may end soon. */
export const RETRY: Readonly<Record<string, string>> = { 'retry-after': '1' };

/** Replies are data: caches must not keep them, and browsers must not guess their type or run anything in them. */
const FIXED_HEADERS = {
  'cache-control': 'no-store',
  'x-content-type-options': 'nosniff',
  'content-security-policy': "default-src 'none'; frame-ancestors 'none'",
};

const FIXED_LIST = Object.entries(FIXED_HEADERS).flat();

/** Returns the text of a reply that closes its connection, for use where there is no `ServerResponse`. */
export function rawReply({ status, type = '', body, headers }: Reply): string {
  const content =
    body === undefined ? {} : { 'content-type': type, 'content-length': String(Buffer.byteLength(body)) };
  const lines = { date: new Date().toUTCString(), ...FIXED_HEADERS, ...headers, ...content };
  const head = Object.entries(lines).map(([name, value]) => `${name}: ${value}\r\n`);
  const connection = headers?.['upgrade'] === undefined ? 'close' : 'close, upgrade';
  return `HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\nconnection: ${connection}\r\n${head.join('')}\r\n${String(body ?? '')}`;
}

/** Sends a reply. The `OutputBudget` disconnects a client that does not read it. */
export function sendReply(outgoing: ServerResponse, reply: Reply): void {
  if (outgoing.headersSent || outgoing.destroyed) {
    reply.stream?.close();
    return;
  }
  const { body, stream } = reply;
  if (body !== undefined && reply.headers === undefined && stream === undefined) {
    // Nearly all replies are of this kind, and a list costs much less than an object that is built up.
    const length = String(Buffer.byteLength(body));
    outgoing.writeHead(reply.status, [...FIXED_LIST, 'content-type', reply.type!, 'content-length', length]);
    outgoing.end(body);
    return;
  }
  const headers: Record<string, string | number> = { ...FIXED_HEADERS, ...reply.headers };
  // `Upgrade` applies only to this connection, and the `Connection` header must say so (RFC 9110, 7.8).
  if (headers['upgrade'] !== undefined)
    headers['connection'] = outgoing.shouldKeepAlive ? 'upgrade' : 'close, upgrade';
  if (reply.type !== undefined) headers['content-type'] = reply.type;
  if (body !== undefined) headers['content-length'] = Buffer.byteLength(body);
  // nginx would hold events back until it has a few KiB of them.
  if (stream?.endless === true) headers['x-accel-buffering'] = 'no';
  outgoing.writeHead(reply.status, headers);
  if (stream === undefined) outgoing.end(body);
  else void sendStream(outgoing, stream);
}

/**
 * Sends the pieces as fast as the client reads them. If the stream fails, the connection is closed, so that the client
 * can see that the reply is incomplete.
 */
async function sendStream(outgoing: ServerResponse, stream: ReplyStream): Promise<void> {
  try {
    if (outgoing.req.method === 'HEAD') {
      outgoing.end();
      return;
    }
    for await (const piece of stream) {
      if (outgoing.destroyed) return;
      if (!outgoing.write(piece)) await drained(outgoing);
    }
    if (stream.trailers !== undefined) outgoing.addTrailers(stream.trailers());
    outgoing.end();
  } catch {
    outgoing.destroy();
  } finally {
    stream.close();
  }
}

/** Resolves when everything written has been sent, or never will be, because a stream holds memory until it is over. */
function drained(outgoing: ServerResponse): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      outgoing.off('drain', done);
      outgoing.off('close', done);
      resolve();
    };
    outgoing.once('drain', done);
    outgoing.once('close', done);
  });
}
