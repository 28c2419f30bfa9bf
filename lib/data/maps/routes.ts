import { setTimeout as sleep } from 'node:timers/promises';
import { Maps } from './operations.ts';
import type { Result } from '../../../protocol/operations/operation.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { malformed } from '../../operations/operation-request.ts';
import type { Client } from '../../client/client.ts';
import { type Change, MapChanges, typeOf } from './map-changes.ts';
import type { Reply } from '../../server/http/http-reply.ts';
import type { Request } from '../../server/http/http-request.ts';
import { decoded, operationRoutes } from '../../server/http/operation-routes.ts';
import { jsonBytes } from '../../server/http/result-reply.ts';
import { refuseStray } from '../../server/http/request-fields.ts';
import type { Route } from '../../server/http/http-routes.ts';
import type { LiveMessages } from '../../server/http/data-routes.ts';
import { forRemoteCaller } from '../../util/remote-error.ts';

/** Maps over HTTP. The `ETag` of an entry is its revision. */
export function routes(): Route[] {
  return operationRoutes(Maps, {
    get: { after: withTag },
    put: { after: withTag },
    transact: {
      before: ({ body }, fields) => {
        if (body.length === 0 && !('changes' in fields)) throw malformed('the body needs "changes"');
      },
    },
  }).map((route) =>
    route.method === 'GET' && route.path === '/v1/maps/:name'
      ? {
          ...route,
          lasts: true,
          handle: (request) => (request.query.has('watch') ? watchReply(request) : route.handle(request)),
        }
      : route,
  );
}

function withTag({ incoming }: Request, { revision }: Result, reply: Reply): Reply {
  const headers = { etag: `"${revision as number}"` };
  const isKnown = incoming.method !== 'PUT' && incoming.headers['if-none-match'] === headers.etag;
  return isKnown ? { status: 304, headers } : { ...reply, headers };
}

/* The changes of a map as server-sent events and over a WebSocket. A client that is too slow gets `COMPACTED`. */

/** How long a browser waits before it reconnects. */
const RETRY_MS = 1000;
const BEGIN_MS = 25_000;
const PARAMETERS = ['watch', 'prefix', 'after'];

/**
 * Answers `GET /v1/maps/NAME?watch`. The `id` of each event is its revision, so a browser that reconnects continues where
 * it was, even at another node.
 */
async function watchReply({ client, incoming, segments, query, call }: Request): Promise<Reply> {
  for (const name of query.keys()) if (!PARAMETERS.includes(name)) refuseStray(name, PARAMETERS);
  const last = incoming.headers['last-event-id'];
  const changes = new MapChanges(client, decoded(segments[2]!), query.get('prefix') ?? '');
  // This also shows now whether the request is wrong or comes too late.
  await changes.begin(revisionOf(typeof last === 'string' && last !== '' ? last : query.get('after')), call);
  const ending = new AbortController();
  const stream = {
    endless: true,
    close: () => ending.abort(),
    [Symbol.asyncIterator]: () => events(changes, ending.signal),
  };
  return { status: 200, type: 'text/event-stream', stream };
}

async function* events(
  changes: MapChanges,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array, void, undefined> {
  const progress = (): string => `id: ${changes.position}\nevent: progress\ndata: {}\n\n`;
  yield Buffer.from(`retry: ${RETRY_MS}\n${progress()}`);
  while (!signal.aborted) {
    try {
      const next = await changes.next(signal);
      const chunks: Uint8Array[] = [];
      for (const [i, change] of next.entries()) {
        // A client that has seen only some changes of a revision must get all of them again.
        const id = next[i + 1]?.revision === change.revision ? '' : `id: ${change.revision}\n`;
        chunks.push(bytesOf(await jsonBytes(change, `${id}event: ${typeOf(change)}\ndata: `, '\n\n')));
      }
      yield next.length === 0 ? Buffer.from(progress()) : Buffer.concat(chunks);
    } catch (error) {
      if (!CordwoodError.is(error) || error.code === 'ABORTED') return;
      const { code, message, outcome } = forRemoteCaller(error);
      yield Buffer.from(`event: error\ndata: ${JSON.stringify({ error: { code, message, outcome } })}\n\n`);
      // When a stream ends, a browser reconnects at once.
      if (code === 'COMPACTED') await sleep(RETRY_MS, undefined, { signal }).catch(() => undefined);
      return;
    }
  }
}

/**
 * Follows a map over a WebSocket: `/v1/live?map=NAME&prefix=&after=REVISION`. All changes of one revision are one
 * message. A watcher can continue after the last revision that it has seen, even at another node:
 *
 * ```
 * {"type":"progress","revision":7}
 * {"type":"changes","revision":8,"changes":[{"type":"put","key":"a","value":1},{"type":"delete","key":"b"}]}
 * ```
 *
 * @returns null if the query names no map
 */
export function live(client: Client, query: URLSearchParams): LiveMessages | null {
  const map = query.get('map');
  if (map === null) return null;
  const after = revisionOf(query.get('after'));
  return (signal) => messages(new MapChanges(client, map, query.get('prefix') ?? ''), after, signal);
}

async function* messages(
  changes: MapChanges,
  after: number | undefined,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array, void, undefined> {
  await changes.begin(after, { signal, timeoutMs: BEGIN_MS });
  for (let next: readonly Change[] = []; !signal.aborted; next = await changes.next(signal)) {
    if (next.length === 0) yield Buffer.from(`{"type":"progress","revision":${changes.position}}`);
    let same = [];
    for (const [i, change] of next.entries()) {
      const { revision, ...entry } = change;
      same.push({ type: typeOf(change), ...entry });
      if (next[i + 1]?.revision === revision) continue;
      yield bytesOf(await jsonBytes({ type: 'changes', revision, changes: same }, '', ''));
      same = [];
    }
  }
}

function revisionOf(text: string | null): number | undefined {
  if (text !== null && !/^\d{1,15}$/.test(text)) throw malformed('after must be a revision');
  return text === null ? undefined : Number(text);
}

function bytesOf(json: string | Uint8Array): Uint8Array {
  return typeof json === 'string' ? Buffer.from(json) : json;
}
