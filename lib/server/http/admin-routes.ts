import type { CallOptions, ChangeCallOptions, MemberPlace } from '../../client/core-exports.ts';
import type { ClusterAdmin } from '../../client/cluster-admin.ts';
import type { ReloadOutcome } from '../server-options.ts';
import { type Check, flagOf, integerOf, JsonFields, textOf } from '../routes/http-json.ts';
import { BYTES, contentTypeOf, JSON_TYPE } from '../routes/content-types.ts';
import { jsonReply } from '../routes/http-reply.ts';
import { hasTimeout, type Request } from '../routes/http-request.ts';
import type { Route } from '../routes/http-routes.ts';
import { refuseParameter, refuseStray } from '../routes/request-fields.ts';
import { malformed } from '../../operations/operation-request.ts';
import type { Requests } from '../../node/8-api/requests/requests.ts';

/** How long a change is tried if the request sets no timeout. A new node may need long to catch up. */
const CHANGE_TIMEOUT_MS = 50_000;

/** The fields of a request, each with its check. */
type Checks<Fields> = { readonly [Name in keyof Fields]: Check<Fields[Name]> };

const OF_CHANGES = { dryRun: flagOf, force: flagOf, expectedConfigIndex: optional(integerOf) };
const idsOf = listOf(integerOf);

const OF_WORK = ['search', 'limit', 'after'];
const WORK_ROUTE: Route = {
  method: 'GET',
  path: '/v1/work',
  right: 'read',
  reaches: 'data',
  async handle({ client, query, call: { timeoutMs } }) {
    for (const name of query.keys()) if (!OF_WORK.includes(name)) refuseStray(name, OF_WORK);
    const [search, limit, after] = OF_WORK.map((name) => query.get(name) ?? undefined);
    const filter = { search, after, limit: limit === undefined ? undefined : Number(limit) };
    return jsonReply(200, await client.admin.work(filter, { timeoutMs }));
  },
};

/**
 * Management of the cluster, with JSON requests and replies, on any node. `admin-ops.ts` checks the same fields, but only
 * at the leader and with `BAD_OPTION`. HTTP refuses a wrong type at once, and with `MALFORMED`, as it does for data.
 */
export function adminRoutes(admin: ClusterAdmin): Route[] {
  return [
    { ...get('/v1/members', (call) => admin.members(call)), reaches: 'members' },
    get('/v1/explain', (call) => admin.explain(call)),
    WORK_ROUTE,
    change(
      'add',
      { id: integerOf, address: textOf, learner: flagOf, zone: optional(textOf) },
      (member, options) => admin.add(member, options),
    ),
    change('promote', { id: integerOf }, ({ id }, options) => admin.promote(id, options)),
    change('remove', { id: integerOf }, ({ id }, options) => admin.remove(id, options)),
    change(
      'replace',
      { id: integerOf, by: optional(integerOf), address: optional(textOf) },
      ({ id, ...replacement }, options) => admin.replace(id, replacement, options),
    ),
    change(
      'set',
      {
        voters: optional(idsOf),
        learners: optional(idsOf),
        members: optional(listOf(memberOf)),
        copies: optional((value, what) => (value === 'majority' ? value : integerOf(value, what))),
        zones: optional(integerOf),
      },
      (target, options) => {
        const { voters, members, copies, zones } = target;
        if ((voters ?? members ?? copies ?? zones) === undefined) throw malformed('"voters" must be a list');
        return admin.set(target, options);
      },
    ),
    post('activate', { dryRun: flagOf }, (fields, call) => admin.activateFeatures({ ...call, ...fields })),
    post('discard', { dryRun: flagOf }, (fields, call) => admin.discardLost({ ...call, ...fields })),
    post('vacuum', { index: optional(integerOf) }, (fields, call) => admin.vacuum({ ...call, ...fields })),
    post('transfer', { target: optional(integerOf) }, async ({ target }, call) => ({
      leader: await admin.transferLeadershipTo(target, call),
    })),
  ];
}

/** `POST /v1/admin/reload`: checks certificates and identities now, on this node only. */
export function reloadRoute(reload: () => Promise<readonly ReloadOutcome[]>): Route {
  return post('reload', {}, async () => ({ files: await reload() }));
}

function get(path: string, ask: (call: CallOptions) => Promise<object>): Route {
  return { method: 'GET', path, right: 'read', handle: async ({ call }) => jsonReply(200, await ask(call)) };
}

function post<Fields>(
  name: string,
  checks: Checks<Fields>,
  run: (fields: Fields, call: CallOptions) => Promise<object>,
): Route {
  const handle: Route['handle'] = async (request) => {
    const { incoming, call } = request;
    const json = await fieldsOf(request, Object.keys(checks));
    const fields = Object.entries<Check<unknown>>(checks).map(([field, check]) => [
      field,
      json.checked(field, check),
    ]);
    const timeoutMs = hasTimeout(incoming) ? call.timeoutMs : CHANGE_TIMEOUT_MS;
    return jsonReply(200, await run(Object.fromEntries(fields) as Fields, { ...call, timeoutMs }));
  };
  return { method: 'POST', path: `/v1/admin/${name}`, right: 'admin', handle };
}

/** Like `post`, for a change of the members. */
function change<Fields>(
  name: string,
  checks: Checks<Fields>,
  run: (fields: Fields, options: ChangeCallOptions) => Promise<object>,
): Route {
  return post<ChangeCallOptions>(
    name,
    { ...checks, ...OF_CHANGES },
    ({ dryRun, force, expectedConfigIndex, ...fields }, call) =>
      run(fields as Fields, { ...call, dryRun, force, expectedConfigIndex }),
  );
}

/** Reads the fields of a request, from its body and its address. */
async function fieldsOf(request: Request, known: readonly string[]): Promise<JsonFields> {
  const { incoming, body, query } = request;
  // A page of another site cannot send this type without the server's permission.
  if (contentTypeOf(incoming) !== JSON_TYPE)
    throw malformed('admin requests must be sent as application/json');
  const fields = await JsonFields.read(body.length === 0 ? Buffer.from('{}') : body, known);
  if (query.size === 0) return fields;
  const all = new Map(known.filter((name) => fields.has(name)).map((name) => [name, fields.get(name)]));
  for (const [name, text] of query) {
    if (!known.includes(name)) refuseParameter(name, known);
    else if (all.has(name))
      throw malformed(`"${name}" is given twice, in the URL or in the body: specify it once`);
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

function optional<Value>(check: Check<Value>): Check<Value | undefined> {
  return (value, what) => (value === undefined ? undefined : check(value, what));
}

function listOf<Item>(check: Check<Item>): Check<Item[]> {
  return (value, what) => {
    if (Array.isArray(value)) return value.map((item, i) => check(item, `${what}[${i}]`));
    throw malformed(`${what} must be a list`);
  };
}

function memberOf(member: unknown, what: string): MemberPlace {
  const { id, peerAddress, zone } = (member ?? {}) as Record<string, unknown>;
  return {
    id: integerOf(id, `${what}.id`),
    // A request that only sets a member's zone need not repeat its address.
    peerAddress: (zone === undefined ? textOf : optional(textOf))(peerAddress, `${what}.peerAddress`),
    zone: optional(textOf)(zone, `${what}.zone`),
  };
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
    handle: async ({ incoming, call, namespace }) => {
      const gone = new AbortController();
      const leave = (): void => gone.abort();
      incoming.socket.once('close', leave);
      try {
        const backup = await node.backup({ timeoutMs: call.timeoutMs, signal: gone.signal, namespace });
        // The file name shows the namespace, because the headers are not saved, and a partial backup must not
        // be mistaken for a full one.
        const part = namespace === undefined ? '' : `-only-${namespace}`;
        const name = `cordwood-${backup.origin.clusterId.slice(0, 8)}-${backup.index}${part}.backup`;
        const headers = {
          'content-disposition': `attachment; filename="${name}"`,
          'x-cordwood-index': String(backup.index),
          ...(namespace === undefined ? {} : { 'cordwood-namespace': namespace }),
        };
        return {
          status: 200,
          type: BYTES,
          stream: { ...backup, trailers: () => trailersOf(backup) },
          headers,
        };
      } finally {
        incoming.socket.off('close', leave);
      }
    },
  };
}

/** Clients accept 16 KiB of trailers. The node's log has the whole list. */
const MAX_LOST_CHARACTERS = 8000;

/** Returns the trailers that list lost data, which is known only at the end of a backup. */
function trailersOf({ lost = [] }: { readonly lost?: readonly string[] }): Record<string, string> {
  if (lost.length === 0) return {};
  let characters = 0;
  const texts = lost.map((text) => encodeURIComponent(text));
  const shown = texts.filter(({ length }) => (characters += length + 1) <= MAX_LOST_CHARACTERS);
  return { 'cordwood-lost-pages': String(lost.length), 'cordwood-lost': shown.join(',') };
}
