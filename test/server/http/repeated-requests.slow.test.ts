// @shares-process
// What http.md promises of the Idempotency-Key, for every route that writes.
import t from '../../support/tap.ts';
import type { Operation } from '../../../protocol/operations/operation.ts';
import { Client } from '../../../lib/client.ts';
import { httpSamples, OFFERED, stateOf } from '../../operations/support/samples.ts';
import { ask, errorOf, type HttpAnswer } from '../support/http.ts';
import { serveOneNode } from '../support/serve-one-node.ts';

const { node, port } = await serveOneNode(t);
const client = Client.local(node);

type Send = (headers: Readonly<Record<string, string>>) => Promise<HttpAnswer>;

const sent: { what: string; key: string; first: HttpAnswer; send: Send }[] = [];

async function sendFirst(what: string, send: Send): Promise<HttpAnswer> {
  const key = `request ${sent.length}`;
  const first = await send({ 'idempotency-key': key });
  // What is refused as malformed never reaches the cluster, so its key stays free.
  if (first.status !== 400) sent.push({ what, key, first, send });
  return first;
}

const KEYED = OFFERED.filter(({ right }) => right === 'write');

t.test('a repeated request of any table does not run again', async (t) => {
  const tried = new Set<Operation>();
  for await (const { operation, route, name, send } of httpSamples(client, port, KEYED)) {
    const { status } = await sendFirst(route, send);
    t.ok(status < 500, `${route}: ${status}`);
    if (status === 400) continue;
    tried.add(operation);
    const state = await stateOf(client, operation, name);
    await send({ 'idempotency-key': sent.at(-1)!.key });
    t.equal(await stateOf(client, operation, name), state, route);
  }
  for (const operation of KEYED) t.equal(tried.has(operation), operation.http !== undefined, operation.audit);
});

t.test('plain commands, several values and failed jobs are sent with keys, too', async (t) => {
  const request = async (route: string, body?: string): Promise<string> => {
    const [method = '', path = ''] = route.split(' ');
    const { status, text } = await sendFirst(route, (headers) =>
      ask(port, path, { method, headers, ...(body === undefined ? {} : { body }) }),
    );
    t.ok(status === 200 || status === 201, `${route}: ${status} ${text}`);
    return text;
  };
  const failNext = async (): Promise<void> => {
    const { id, token } = JSON.parse(await request('POST /v1/queues/q/take')) as {
      id: number;
      token: number;
    };
    await request(`POST /v1/queues/q/jobs/${id}/fail`, `{"token":${token}}`);
  };
  await request('POST /sCreate', 'stack');
  await request('POST /sPush', 'stack,1');
  await request('POST /sPop', 'stack');
  await request('POST /v1/stacks/stack/push', '{"values":[1,2,3]}');
  await request('PUT /v1/queues/q', '{"maxTries":1}');
  await request('POST /v1/queues/q/push', '{"values":[1,2,3,4]}');
  await failNext();
  await request('POST /v1/queues/q/failed/retry');
  await failNext();
  await request('DELETE /v1/queues/q/failed');
  // Jobs that have failed since then are not among those that were discarded.
  await failNext();
});

t.test('each gets its first answer, and its key serves no other command', async (t) => {
  for (const { what, key, first, send } of sent) {
    const headers = { 'idempotency-key': key };
    const { status, text } = await send(headers);
    t.strictSame([status, text], [first.status, first.text], what);
    // CRDTs have keys of their own, except for drops, which the leader decides.
    const isOwn = what.includes('merged') && !/^DELETE .*\{name\}$/.test(what);
    const other = isOwn ? '/v1/merged/counters/other' : '/v1/counters/other';
    const refused = await ask(port, other, { method: 'POST', headers });
    t.equal(refused.status, 422, `another command with the key of ${what}`);
    t.match(errorOf(refused), { code: 'KEY_REUSED', outcome: 'not_applied' });
  }
});
