import { STATUS_CODES, type ServerResponse } from 'node:http';
import type { Reply, ReplyStream } from './http-reply.ts';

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
  const { body } = reply;
  if (body !== undefined && reply.headers === undefined && reply.stream === undefined) {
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
  if (body !== undefined) {
    headers['content-type'] = reply.type!;
    headers['content-length'] = Buffer.byteLength(body);
  }
  if (reply.stream !== undefined) {
    headers['content-type'] = reply.type!;
    // nginx would hold events back until it has a few KiB of them.
    if (reply.stream.endless === true) headers['x-accel-buffering'] = 'no';
    outgoing.writeHead(reply.status, headers);
    void sendStream(outgoing, reply.stream);
    return;
  }
  outgoing.writeHead(reply.status, headers);
  outgoing.end(body);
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
