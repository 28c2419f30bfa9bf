// What http.md promises of the Idempotency-Key, for every route that writes.
import t from 'tap';
import { readDocument } from '../../docs/support/fences.ts';
import { ask, errorOf, type HttpAnswer } from '../support/http.ts';
import { serveOneNode } from '../support/serve-one-node.ts';

const { port } = await serveOneNode(t);

/** Requests that change something, in an order in which each finds what it needs. */
const requests: readonly [route: string, body?: string | undefined, path?: string][] = [
  ['POST /sCreate', 'stack'],
  ['POST /sPush', 'stack,1'],
  ['POST /sPop', 'stack'],
  ['PUT /v1/stacks/{name}'],
  ['POST /v1/stacks/{name}/push', '{"values":[1,2,3]}'],
  ['POST /v1/stacks/{name}/pop', '{"waitMs":5000}'],
  ['POST /v1/stacks/{name}/pop', '{"count":2}'],
  ['POST /v1/stacks/{name}/rename', '{"to":"renamed"}'],
  ['DELETE /v1/stacks/{name}', undefined, '/v1/stacks/renamed'],
  ['PUT /v1/maps/{name}/{key}', '{"value":1}'],
  ['POST /v1/maps', '{"conditions":[{"map":"name","key":"key","revision":0}]}'],
  ['DELETE /v1/maps/{name}/{key}'],
  ['PUT /v1/maps/{name}/{key}', '{"value":2}'],
  ['DELETE /v1/maps/{name}'],
  ['POST /v1/locks/{name}', '{"owner":"owner"}'],
  ['POST /v1/locks/{name}', '{"owner":"other"}'],
  ['PUT /v1/locks/{name}/{owner}', '{"ttlMs":60000}'],
  ['DELETE /v1/locks/{name}/{owner}'],
  ['POST /v1/counters/{name}', '{"add":5}'],
  ['DELETE /v1/counters/{name}'],
  ['PUT /v1/queues/{name}', '{"maxTries":1}'],
  ['POST /v1/queues/{name}/push', '{"values":[1,2,3,4]}'],
  ['POST /v1/queues/{name}/take', '{"waitMs":5000}'],
  [
    'POST /v1/queues/{name}/jobs/{id}/{action}',
    '{"token":TOKEN,"reason":"no"}',
    '/v1/queues/name/jobs/1/fail',
  ],
  ['POST /v1/queues/{name}/failed/retry'],
  ['POST /v1/queues/{name}/take'],
  [
    'POST /v1/queues/{name}/jobs/{id}/{action}',
    '{"token":TOKEN,"reason":"no"}',
    '/v1/queues/name/jobs/2/fail',
  ],
  ['DELETE /v1/queues/{name}/failed'],
  ['DELETE /v1/queues/{name}/jobs/{id}', undefined, '/v1/queues/name/jobs/3'],
  ['POST /v1/queues/{name}/push', '{"value":5,"key":"five"}'],
  ['POST /v1/queues/{name}/cancel', '{"key":"five"}'],
  ['PUT /v1/queues/{name}/groups/{group}', '{"maxTaken":1}'],
  ['PUT /v1/queues/{name}/schedules/{schedule}', '{"value":1,"everyMs":60000}'],
  ['DELETE /v1/queues/{name}/schedules/{schedule}'],
  ['DELETE /v1/queues/{name}'],
  ['POST /v1/merged/counters/{name}', '{"add":5}'],
];

t.test('a repeated request does not run again, and gets the first answer', async (t) => {
  let token = '';
  const answers: { what: string; send: () => Promise<HttpAnswer>; first: HttpAnswer }[] = [];
  for (const [i, [route, body, path]] of requests.entries()) {
    const [method = '', template = ''] = route.split(' ');
    const type = template.startsWith('/v1') ? 'application/json' : 'text/plain';
    const headers = {
      'idempotency-key': `request ${i}`,
      accept: 'application/json',
      'content-type': type,
    };
    const sent = body === undefined ? {} : { body: body.replace('TOKEN', token) };
    const send = (): Promise<HttpAnswer> =>
      ask(port, path ?? template.replace(/[{}]/g, ''), { method, headers, ...sent });
    const first = await send();
    t.ok([200, 201, 409, 412].includes(first.status), `${route}: ${first.status} ${first.text}`);
    if (route.endsWith('take')) token = String((JSON.parse(first.text) as { token: number }).token);
    answers.push({ what: `${route} ${body ?? ''}`, send, first });
  }
  // Jobs that have failed since then are not among those that were discarded.
  for (const { what, send, first } of answers) {
    const { status, text } = await send();
    t.same([status, text], [first.status, first.text], what);
  }
  for (const i of requests.keys()) {
    const headers = { 'idempotency-key': `request ${i}` };
    const [route] = requests[i]!;
    const other = route.includes('merged') ? '/v1/merged/counters/other' : '/v1/counters/other';
    const refused = await ask(port, other, { method: 'POST', headers });
    t.equal(refused.status, 422, `another command with the key of ${route}`);
    t.match(errorOf(refused), { code: 'KEY_REUSED', outcome: 'not_applied' });
  }
});

t.test('every route that writes has been tried', (t) => {
  const { paths } = JSON.parse(readDocument('docs/openapi.json')) as {
    readonly paths: Readonly<Record<string, Readonly<Record<string, { readonly security?: unknown }>>>>;
  };
  const tried = new Set(requests.map(([route]) => route));
  for (const [path, item] of Object.entries(paths)) {
    for (const [method, { security }] of Object.entries(item)) {
      const route = `${method.toUpperCase()} ${path}`;
      // Sets and maps that are merged, and what is dropped there, come to the same state however often it is asked for.
      const isMerged = /^(PUT|DELETE) \/v1\/merged/.test(route);
      if (JSON.stringify(security ?? []).includes('"write"') && !isMerged) t.ok(tried.has(route), route);
    }
  }
  t.end();
});
