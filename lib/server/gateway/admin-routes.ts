import type { CallOptions, ChangeCallOptions, ClusterAdmin, MemberPlace } from '../../client/index.ts';
import type { ReloadOutcome } from '../server-options.ts';
import { integerOf, JsonFields, listOf, textOf } from '../http/http-json.ts';
import { BYTES, contentTypeOf, JSON_TYPE } from '../http/content-types.ts';
import { errorReply, jsonReply } from '../http/http-reply.ts';
import { hasTimeout, type Request } from '../http/http-request.ts';
import type { Route } from '../http/http-routes.ts';
import { refuseStray } from '../http/request-fields.ts';
import { malformed } from '../../operations/operation-request.ts';
import type { Requests } from '../../node/api/requests.ts';

/** How long a change is tried if the request sets no timeout. A new node may need long to catch up. */
const CHANGE_TIMEOUT_MS = 50_000;

/**
 * Management of the cluster, with JSON requests and replies, on any node:
 *
 * ```
 * GET  /v1/members               the configuration in force
 * GET  /v1/explain               problems and their causes
 * POST /v1/admin/add             {"id","address","learner"?,"zone"?}
 * POST /v1/admin/promote         {"id"}
 * POST /v1/admin/remove          {"id"}
 * POST /v1/admin/replace         {"id","by"?,"address"?}
 * POST /v1/admin/set             {"voters"?,"learners"?,"members"?:[{"id","peerAddress"?,"zone"?}],"copies"?,"zones"?}
 * POST /v1/admin/transfer        {"target"?}
 * POST /v1/admin/activate        {"dryRun"?}
 * ```
 * Changes of members also accept `"dryRun"`, `"force"` and `"expectedConfigIndex"`. Each POST must be sent as
 * `application/json`, which a page of another site cannot do without the server's permission.
 */
export function adminRoutes(admin: ClusterAdmin): Route[] {
  const post = (
    path: string,
    known: readonly string[],
    run: (fields: JsonFields, call: CallOptions) => Promise<object>,
  ): Route => ({
    method: 'POST',
    path: `/v1/admin/${path}`,
    right: 'admin',
    handle: async (request) => jsonReply(200, await run(await fieldsOf(request, known), callOf(request))),
  });
  const change = (
    path: string,
    known: readonly string[],
    run: (fields: JsonFields, options: ChangeCallOptions) => Promise<object>,
  ): Route =>
    post(path, [...known, 'dryRun', 'force', 'expectedConfigIndex'], (fields, call) =>
      run(fields, {
        ...call,
        dryRun: fields.flag('dryRun'),
        force: fields.flag('force'),
        expectedConfigIndex: fields.optional('expectedConfigIndex', integerOf),
      }),
    );
  return [
    {
      method: 'GET',
      path: '/v1/members',
      right: 'read',
      handle: async ({ call }) => jsonReply(200, await admin.members(call)),
    },
    {
      method: 'GET',
      path: '/v1/explain',
      right: 'read',
      handle: async ({ call }) => jsonReply(200, await admin.explain(call)),
    },
    change('add', ['id', 'address', 'learner', 'zone'], (fields, options) => {
      const [id, address, learner] = [fields.integer('id'), fields.text('address'), fields.flag('learner')];
      return admin.add({ id, address, learner, zone: fields.optional('zone', textOf) }, options);
    }),
    change('promote', ['id'], (fields, options) => admin.promote(fields.integer('id'), options)),
    change('remove', ['id'], (fields, options) => admin.remove(fields.integer('id'), options)),
    change('replace', ['id', 'by', 'address'], (fields, options) => {
      const replacement = {
        by: fields.optional('by', integerOf),
        address: fields.optional('address', textOf),
      };
      return admin.replace(fields.integer('id'), replacement, options);
    }),
    change('set', ['voters', 'learners', 'members', 'copies', 'zones'], (fields, options) => {
      const isAboutQuorums = ['copies', 'zones', 'members'].some((name) => fields.has(name));
      const target = {
        voters: isAboutQuorums ? fields.optional('voters', idsOf) : idsOf(fields.get('voters'), '"voters"'),
        learners: fields.optional('learners', idsOf),
        members: fields.optional('members', membersOf),
        copies: fields.optional('copies', copiesOf),
        zones: fields.optional('zones', integerOf),
      };
      return admin.set(target, options);
    }),
    post('activate', ['dryRun'], (fields, call) =>
      admin.activateFeatures({ ...call, dryRun: fields.flag('dryRun') }),
    ),
    post('transfer', ['target'], async (fields, call) => ({
      leader: await admin.transferLeadership(fields.optional('target', integerOf), call),
    })),
  ];
}

/** `POST /v1/admin/reload`: checks certificates and identities now, on this node only. */
export function reloadRoute(reload: () => Promise<readonly ReloadOutcome[]>): Route {
  return {
    method: 'POST',
    path: '/v1/admin/reload',
    right: 'admin',
    handle: async (request) => {
      await fieldsOf(request, []);
      return jsonReply(200, { files: await reload() });
    },
  };
}

/** Reads the fields of a request, from its body and its address. */
async function fieldsOf(request: Request, known: readonly string[]): Promise<JsonFields> {
  const { incoming, body, query } = request;
  if (contentTypeOf(incoming) !== JSON_TYPE)
    throw malformed('admin requests must be sent as application/json');
  const fields = await JsonFields.read(body.length === 0 ? Buffer.from('{}') : body, known);
  if (query.size === 0) return fields;
  const all = new Map(known.filter((name) => fields.has(name)).map((name) => [name, fields.get(name)]));
  for (const [name, text] of query) {
    if (!known.includes(name)) refuseStray(name, known);
    else if (all.has(name)) throw malformed(`"${name}" is given twice, in the address or in the body`);
    else all.set(name, parameterOf(name, text));
  }
  // The audit log must show that it was a dry run, and which member it was about.
  request.body = Buffer.from(JSON.stringify(Object.fromEntries(all), withoutBigint));
  return JsonFields.read(request.body, known);
}

/** `JSON.stringify` throws for a `bigint`. No field takes so large a number, so it need not stay exact. */
function withoutBigint(_name: string, value: unknown): unknown {
  return typeof value === 'bigint' ? Number(value) : value;
}

/** Returns a parameter as the body would have it. `?dryRun` is true, and `?voters=1,2,3` a list. */
function parameterOf(name: string, text: string): unknown {
  if (name === 'address' || name === 'zone') return text;
  const isList = ['voters', 'learners'].includes(name) && !text.startsWith('[');
  try {
    return JSON.parse(isList ? `[${text}]` : text || 'true');
  } catch {
    return text;
  }
}

function callOf({ incoming, call }: Request): CallOptions {
  return { timeoutMs: hasTimeout(incoming) ? call.timeoutMs : CHANGE_TIMEOUT_MS, signal: call.signal };
}

function idsOf(value: unknown, what: string): number[] {
  return listOf(value, what, integerOf);
}

function membersOf(value: unknown, list: string): MemberPlace[] {
  return listOf(value, list, (member, what) => {
    const { id, peerAddress, zone } = (member ?? {}) as Record<string, unknown>;
    // A request that only sets a member's zone need not repeat its address.
    const keepsAddress = peerAddress === undefined && zone !== undefined;
    return {
      id: integerOf(id, `${what}.id`),
      peerAddress: keepsAddress ? undefined : textOf(peerAddress, `${what}.peerAddress`),
      zone: zone === undefined ? undefined : textOf(zone, `${what}.zone`),
    };
  });
}

function copiesOf(value: unknown, what: string): number | 'majority' {
  return value === 'majority' ? value : integerOf(value, what);
}

/**
 * `GET /v1/admin/backup`: streams the whole state as a backup file (docs/internals/storage.md). It includes everything
 * acknowledged before the request. The file ends with its own length and digest, so that its recipient can tell whether
 * it is complete.
 *
 * Replies 429 while this node is making another backup, and 503 if no leader confirms the state within the request's
 * time.
 */
export function backupRoute(node: Requests): Route {
  return {
    method: 'GET',
    path: '/v1/admin/backup',
    right: 'backup',
    lasts: true,
    handle: async ({ incoming, call }) => {
      if (node.backup === undefined) return errorReply(400, 'UNSUPPORTED', 'this node makes no backups');
      const gone = new AbortController();
      const leave = (): void => gone.abort();
      incoming.socket.once('close', leave);
      try {
        const backup = await node.backup({ timeoutMs: call.timeoutMs, signal: gone.signal });
        const name = `cordwood-${backup.origin.clusterId.slice(0, 8)}-${backup.index}.backup`;
        const headers = {
          'content-disposition': `attachment; filename="${name}"`,
          'x-cordwood-index': String(backup.index),
        };
        return { status: 200, type: BYTES, stream: backup, headers };
      } finally {
        incoming.socket.off('close', leave);
      }
    },
  };
}
