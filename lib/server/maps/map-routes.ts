import { Maps } from '../../../protocol/machines/maps.ts';
import type { Result } from '../../../protocol/machines/operation.ts';
import type { Reply } from '../http/http-reply.ts';
import type { Request } from '../http/http-request.ts';
import type { MachineRoutes } from '../http/http-routes.ts';
import { operationRoutes } from '../http/operation-routes.ts';
import type { GivenFields } from '../http/request-fields.ts';
import { malformed } from '../../operations/operation-request.ts';
import { mapFeed, watchReply } from './map-streams.ts';

/** Maps over HTTP. The `ETag` of an entry is its revision. */
export const mapRoutes: MachineRoutes = {
  machine: 'stack',
  keeps: 'maps',
  examples: (address) => [
    `curl http://${address}/v1/maps/users/ann -T -      put stdin into a map`,
    `curl http://${address}/v1/maps/users/ann           get it`,
    `curl -N "http://${address}/v1/maps/users?watch"    follow the changes`,
  ],
  routes: (client) =>
    operationRoutes(client, Maps, {
      get: { after: withTag },
      put: { before: addCondition, after: withTag },
      delete: { before: addCondition },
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
            handle: (request) =>
              request.query.has('watch') ? watchReply(client, request) : route.handle(request),
          }
        : route,
    ),
  feed: mapFeed,
};

function withTag({ incoming }: Request, { revision }: Result, reply: Reply): Reply {
  const headers = { etag: `"${revision as number}"` };
  const isKnown = incoming.method !== 'PUT' && incoming.headers['if-none-match'] === headers.etag;
  return isKnown ? { status: 304, headers } : { ...reply, headers };
}

/** `If-Match` names a revision, and `If-None-Match: *` stands for revision 0. */
function addCondition({ incoming }: Request, fields: GivenFields): void {
  const { 'if-match': match, 'if-none-match': none } = incoming.headers;
  if (match === undefined && none === undefined) return;
  if ('ifRevision' in fields)
    throw malformed('ifRevision stands for If-Match and If-None-Match: send only one of them');
  const revision =
    none === undefined
      ? /^"(\d{1,15})"$/.exec(match!)?.[1]
      : none === '*' && match === undefined
        ? 0
        : undefined;
  if (revision === undefined)
    throw malformed(
      'a change takes If-Match with the ETag of the entry, quotes included ("7"), or If-None-Match: *',
    );
  fields['ifRevision'] = Number(revision);
}
