import { setTimeout as sleep } from 'node:timers/promises';
import { Maps } from './operations.ts';
import type { Result } from '../../../protocol/operations/operation.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { malformed } from '../../operations/operation-request.ts';
import type { Client } from '../../client/client.ts';
import { ChangeFeed, type ChangeSyntax, WATCH_ENDED, type Watched } from './change-feed.ts';
import { MapChanges, typeOf } from './map-changes.ts';
import type { Requests } from '../../node/8-api/requests/requests.ts';
import { FanOut } from '../../server/conversions/fan-out.ts';
import type { Reply } from '../../server/routes/http-reply.ts';
import type { Request } from '../../server/routes/http-request.ts';
import { decoded, operationRoutes } from '../../server/routes/operation-routes.ts';
import { jsonBytes } from '../../server/routes/result-reply.ts';
import { refuseStray } from '../../server/routes/request-fields.ts';
import type { Route } from '../../server/routes/http-routes.ts';
import type { LiveMessages } from '../../server/routes/data-routes.ts';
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
async function watchReply({ client, node, incoming, segments, query, call }: Request): Promise<Reply> {
  for (const name of query.keys()) if (!PARAMETERS.includes(name)) refuseStray(name, PARAMETERS);
  const last = incoming.headers['last-event-id'];
  const watched = { client, map: decoded(segments[2]!), prefix: query.get('prefix') ?? '' };
  const changes = new MapChanges(client, watched.map, watched.prefix);
  // Begin before the stream starts, so that an invalid or compacted revision gets an error response.
  await changes.begin(revisionOf(typeof last === 'string' && last !== '' ? last : query.get('after')), call);
  const ending = new AbortController();
  const stream = {
    endless: true,
    close: () => ending.abort(WATCH_ENDED),
    [Symbol.asyncIterator]: () => events(watched, FanOut.of(node), changes.position, ending.signal),
  };
  return { status: 200, type: 'text/event-stream', stream };
}

const EVENTS: ChangeSyntax = {
  name: 'events',
  // A connection counts its unsent bytes as its own, and TLS copies them.
  pieceBytes: 64 << 10,
  progress: (position) => Buffer.from(`id: ${position}\nevent: progress\ndata: {}\n\n`),
  async convert(changes) {
    const chunks: Uint8Array[] = [];
    for (const change of changes) {
      // A client that has seen only some changes of a revision must get all of them again.
      const id = change === changes.at(-1) ? `id: ${change.revision}\n` : '';
      chunks.push(bytesOf(await jsonBytes(change, `${id}event: ${typeOf(change)}\ndata: `, '\n\n')));
    }
    return chunks;
  },
};

async function* events(
  watched: Watched,
  fanOut: FanOut,
  position: number,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array, void, undefined> {
  yield Buffer.concat([Buffer.from(`retry: ${RETRY_MS}\n`), EVENTS.progress(position)]);
  try {
    yield* ChangeFeed.follow(watched, EVENTS, fanOut, position, signal);
  } catch (error) {
    if (!CordwoodError.is(error) || error.code === 'ABORTED') return;
    const { code, message, outcome } = forRemoteCaller(error);
    yield Buffer.from(`event: error\ndata: ${JSON.stringify({ error: { code, message, outcome } })}\n\n`);
    // Pause first, because a browser reconnects at once when a stream ends.
    if (code === 'COMPACTED') await sleep(RETRY_MS, undefined, { signal }).catch(() => undefined);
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
export function live(client: Client, query: URLSearchParams, node: Requests): LiveMessages | null {
  const map = query.get('map');
  if (map === null) return null;
  const after = revisionOf(query.get('after'));
  const watched = { client, map, prefix: query.get('prefix') ?? '' };
  return async function* (signal) {
    const changes = new MapChanges(client, map, watched.prefix);
    await changes.begin(after, { signal, timeoutMs: BEGIN_MS });
    yield MESSAGES.progress(changes.position);
    yield* ChangeFeed.follow(watched, MESSAGES, FanOut.of(node), changes.position, signal);
  };
}

const MESSAGES: ChangeSyntax = {
  name: 'messages',
  pieceBytes: null,
  progress: (position) => Buffer.from(`{"type":"progress","revision":${position}}`),
  async convert(all) {
    const changes = all.map((change) => {
      const { revision: _, ...entry } = change;
      return { type: typeOf(change), ...entry };
    });
    return [bytesOf(await jsonBytes({ type: 'changes', revision: all[0]!.revision, changes }, '', ''))];
  },
};

function revisionOf(text: string | null): number | undefined {
  if (text !== null && !/^\d{1,15}$/.test(text)) throw malformed('after must be a revision');
  return text === null ? undefined : Number(text);
}

function bytesOf(json: string | Uint8Array): Uint8Array {
  return typeof json === 'string' ? Buffer.from(json) : json;
}
