// @shares-process
// docs/openapi.json describes the routes that a node has, their rights, and what they answer.
import t, { type Test } from '../../support/tap.ts';
import { VERSION } from '../../../lib/util/version.ts';
import { Client } from '../../../lib/client.ts';
import { readDocument } from '../../docs/support/fences.ts';
import { httpSamples, OFFERED } from '../../operations/support/samples.ts';
import { serveOneNode } from '../support/serve-one-node.ts';
import { AuthFile } from '../access/support/auth-file.ts';
import { ask, errorOf, type HttpAnswer } from '../support/http.ts';

interface Schema {
  readonly $ref?: string;
  readonly type?: string | readonly string[];
  readonly required?: readonly string[];
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly items?: Schema;
  readonly enum?: readonly unknown[];
  readonly oneOf?: readonly Schema[];
  readonly anyOf?: readonly Schema[];
}
interface Answer {
  readonly $ref?: string;
  readonly content?: Readonly<Record<string, { readonly schema: Schema }>>;
}
interface Operation {
  readonly security: readonly Readonly<Record<string, readonly string[]>>[];
  readonly responses: Readonly<Record<string, Answer>>;
}
interface Description {
  readonly info: { readonly version: string };
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>;
}

const api = JSON.parse(readDocument('docs/openapi.json')) as Description;
const operations = new Map<string, Operation>(
  Object.entries(api.paths).flatMap(([path, item]) =>
    Object.entries(item)
      .filter(([method]) => method !== 'parameters')
      .map(([method, operation]) => [`${method.toUpperCase()} ${path}`, operation] as const),
  ),
);

/** Follows a reference within the file. */
function resolved<T extends { readonly $ref?: string }>(part: T): T {
  if (part.$ref === undefined) return part;
  let found: unknown = api;
  for (const name of part.$ref.slice(2).split('/')) found = (found as Record<string, unknown>)[name];
  return found as T;
}

/** Returns what in `value` the schema does not say; null: it fits. */
function misfit(given: Schema, value: unknown, at = ''): string | null {
  const schema = resolved(given);
  if (schema.oneOf) {
    const fitting = schema.oneOf.filter((each) => misfit(each, value) === null);
    return fitting.length === 1 ? null : `${at} fits ${fitting.length} forms`;
  }
  if (schema.anyOf)
    return schema.anyOf.some((each) => misfit(each, value) === null) ? null : `${at} fits no form`;
  if (schema.enum && !schema.enum.includes(value)) return `${at} is ${String(value)}`;
  const type = value === null ? 'null' : Array.isArray(value) ? 'array' : typeof value;
  const types = [schema.type ?? type].flat();
  if (!types.includes(type) && !(Number.isInteger(value) && types.includes('integer')))
    return `${at} is of type ${type}`;
  if (Array.isArray(value))
    return value.map((each, i) => misfit(schema.items ?? {}, each, `${at}[${i}]`)).find(Boolean) ?? null;
  if (type !== 'object' || !schema.properties) return null;
  const fields = value as Record<string, unknown>;
  const missing = schema.required?.find((field) => !(field in fields));
  if (missing !== undefined) return `${at}.${missing} is missing`;
  for (const [field, each] of Object.entries(fields)) {
    const known = schema.properties[field];
    const problem = known ? misfit(known, each, `${at}.${field}`) : `${at}.${field} is not described`;
    if (problem !== null) return problem;
  }
  return null;
}

t.test('openapi.json has exactly the routes of a node, with their rights', async (t) => {
  const auth = new AuthFile(t);
  const token = auth.add('prometheus', ['metrics']);
  auth.write();
  const { server } = await serveOneNode(t, { auth: auth.path });
  const headers = { authorization: `Bearer ${token}` };
  const { text } = await ask(server.port, '/metrics', { headers });
  const routes = new Set(
    [...text.matchAll(/cordwood_http_requests_total\{method="(\w+)",route="(\/\S*?)"/g)].map(
      ([, method, route]) => `${method} ${route!.replace(/:(\w+)(\{\.\+\})?/g, '{$1}')}`,
    ),
  );
  t.strictSame([...operations.keys()].sort(), [...routes].sort());
  t.equal(api.info.version, VERSION);
  for (const [route, { security }] of operations) {
    const [method = '', path = ''] = route.split(' ');
    const answer = await ask(server.port, path.replace(/[{}]/g, ''), { method });
    const right = answer.status === 401 ? /the permission "(\w+)"/.exec(errorOf(answer).message)?.[1] : null;
    t.strictSame(security, right === null ? [] : [{ bearer: [right] }, { basic: [right] }], route);
  }
});

/** Checks that openapi.json describes an answer: its status, its type and its JSON. */
function checkAnswer(t: Test, route: string, { status, headers, text }: HttpAnswer): void {
  const what = `${route}: ${status}`;
  const described = operations.get(route)?.responses[status];
  if (!t.ok(described, `${what} is described`)) return;
  const { content = {} } = resolved(described!);
  const type = String(headers['content-type'] ?? '').split(';')[0]!;
  t.equal(type in content, status !== 204, `${what} ${type}`);
  if (type === 'application/json') t.equal(misfit(content[type]!.schema, JSON.parse(text)), null, what);
}

t.test('the answers of all operations match openapi.json', async (t) => {
  const { node, port } = await serveOneNode(t);
  const tried = new Set<string>();
  for await (const { operation, route, send } of httpSamples(Client.local(node), port, OFFERED)) {
    const answer = await send();
    checkAnswer(t, route, answer);
    tried.add(route);
    // A second request finds what the first has left: nothing to delete, or a name that is taken.
    if (operation.right === 'write') checkAnswer(t, route, await send());
  }
  t.strictSame(
    [...operations.keys()].filter(
      (route) => /\/(stacks|maps|locks|counters|queues|merged)/.test(route) && !tried.has(route),
    ),
    [],
    'each was tried',
  );
});

t.test('so do those of other routes, and of requests that no table has a sample for', async (t) => {
  const { server } = await serveOneNode(t);
  const requests: readonly [route: string, status: number, body?: string][] = [
    ['GET /', 200],
    ['GET /healthz', 200],
    ['GET /readyz', 200],
    ['GET /v1/status', 200],
    ['GET /v1/live', 426],
    ['GET /v1/members', 200],
    ['GET /v1/explain', 200],
    ['GET /v1/admin/log', 200],
    ['GET /v1/overview', 200],
    ['GET /v1/overview/history', 200],
    ['POST /v1/admin/reload', 200, '{}'],
    ['POST /v1/admin/set', 200, '{"voters":[1],"dryRun":true}'],
    ['POST /sCreate', 201, 'name'],
    ['POST /sCreate', 200, 'name'],
    ['POST /sId', 200, 'name'],
    ['POST /sPop', 204, 'name'],
    ['POST /sPush', 200, 'name,1'],
    ['POST /sTop', 200, 'name'],
    ['POST /sSize', 200, 'name'],
    ['POST /sSize', 404, 'none'],
    ['POST /v1/stacks/{name}/push', 200, '{"values":[1,{"a":null}]}'],
    ['POST /v1/stacks/{name}/pop', 400, '{"many":2}'],
    ['POST /v1/maps', 200, '{"changes":[{"map":"name","key":"key","value":1}]}'],
    ['POST /v1/maps', 412, '{"conditions":[{"map":"name","key":"key","revision":0}]}'],
    ['POST /v1/locks/{name}', 400, '{"ttl":5}'],
    ['POST /v1/counters/{name}', 400, '{"add":"5"}'],
    ['GET /v1/merged/maps/{name}/{key}', 404],
    ['GET /v1/queues/{name}', 404],
    ['PUT /v1/queues/{name}', 200, '{"maxJobs":1}'],
    ['POST /v1/queues/{name}/take', 204],
    ['POST /v1/queues/{name}/push', 200, '{"values":[1]}'],
    ['POST /v1/queues/{name}/push', 409, '{"values":[1]}'],
    ['PUT /v1/queues/{name}/schedules/{schedule}', 200, '{"value":1,"cron":"@daily"}'],
    ['GET /v1/queues/{name}/schedules', 200],
    ['POST /v1/bullmq/{name}/pause', 200],
    ['POST /v1/bullmq/{name}/resume', 200],
    ['GET /v1/bullmq/{name}/failed', 200],
    ['GET /v1/bullmq/{name}/jobs', 200],
    ['GET /v1/work', 200],
    ['DELETE /v1/queues/{name}/schedules/{schedule}', 200],
  ];
  for (const [route, status, body] of requests) {
    const [method = '', path = ''] = route.split(' ');
    const headers = { accept: 'application/json', 'content-type': 'application/json' };
    const sent = body === undefined ? {} : { body };
    const answer = await ask(server.port, path.replace(/[{}]/g, ''), { method, headers, ...sent });
    t.equal(answer.status, status, `${route}: ${answer.text}`);
    checkAnswer(t, route, answer);
  }
});
