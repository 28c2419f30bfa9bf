// @shares-process
import t from '../../support/tap.ts';
import { Client } from '../../../lib/index.ts';
import { serveOneNode } from '../support/serve-one-node.ts';

const { node, server } = await serveOneNode(t);
const client = Client.local(node);
t.teardown(() => client.close());

/** Resolves to the status of the reply. */
async function send(request: string, seen: unknown, body?: object): Promise<number> {
  const [method, path] = request.split(' ') as [string, string];
  const url = new URL(`http://${server.address}/v1/${path}`);
  url.searchParams.set('seen', JSON.stringify(seen));
  const reply = await fetch(url, { method, ...(body && { body: JSON.stringify(body) }) });
  await reply.text();
  return reply.status;
}

async function failJob(name: string, reason: string): Promise<number> {
  const id = await client.queue(name).push(0, { maxTries: 1 });
  await (await client.queue(name).take())!.fail(reason);
  return id;
}

t.test('one job is removed only in the state that was seen', async (t) => {
  const queue = client.queue('one');
  const id = await failJob('one', 'no');
  await queue.retry(id);
  t.equal(await send(`DELETE queues/one/jobs/${id}`, { state: 'failed' }), 412);
  t.equal(await send('POST queues/one/cancel', { state: 'taken' }, { id }), 412);
  t.match(await queue.status(), { waiting: 1 });
  t.equal(await send(`DELETE queues/one/jobs/${id}`, { state: 'waiting' }), 200);
  t.match(await queue.status(), { waiting: 0 });
});

t.test('failed jobs are discarded or retried only if they are those that were seen', async (t) => {
  const queue = client.queue('many');
  await failJob('many', 'other');
  await failJob('many', 'full');
  const seenNow = async (): Promise<object> => {
    const reply = await fetch(`http://${server.address}/v1/queues/many/failed/reasons`);
    const { reasons } = (await reply.json()) as { reasons: Record<string, unknown>[] };
    const { jobs, lastFailedMs } = reasons.find(({ pattern }) => pattern === 'full')!;
    return { jobs, lastFailedMs };
  };
  const earlier = await seenNow();
  await failJob('many', 'full');
  t.equal(await send('DELETE queues/many/failed?pattern=full', earlier), 412);
  t.equal(await send('DELETE queues/many/failed?pattern=full', { jobs: 2, lastFailedMs: 1 }), 412);
  t.equal(await send('POST queues/many/failed/retry', earlier, { pattern: 'full' }), 412);
  t.equal(await send('DELETE queues/many/failed', { jobs: 2 }), 412);
  t.match(await queue.status(), { failed: 3 });
  const current = await seenNow();
  await failJob('many', 'other');
  t.equal(
    await send('DELETE queues/many/failed?pattern=full', current),
    200,
    'another reason does not count',
  );
  t.equal(await send('POST queues/many/failed/retry', { jobs: 2 }, {}), 200);
  t.match(await queue.status(), { failed: 0, waiting: 2 });
});

t.test('queues, stacks, counters and namespaces are deleted only as they were seen', async (t) => {
  await client.queue('q').pushMany([1, 2]);
  await client.stack('s').pushMany([1, 2]);
  await client.counter('c').add(2);
  await using tenant = Client.local(node, { namespace: 'n' });
  for (const value of [1, 2]) await tenant.stack('s').push(value);
  const facts = { 'queues/q': 'jobs', 'stacks/s': 'size', 'counters/c': 'value', 'namespaces/n': 'commands' };
  for (const [path, fact] of Object.entries(facts)) {
    t.equal(await send(`DELETE ${path}`, { [fact]: 1 }), 412, path);
    t.equal(await send(`DELETE ${path}`, { unknown: 2 }), 412);
    for (const bad of [{}, null, 2]) t.equal(await send(`DELETE ${path}`, bad), 400);
    t.equal(await send(`DELETE ${path}`, { [fact]: 2 }), 200);
  }
});

t.test('a lock is revoked only from the acquisition that was seen', async (t) => {
  const body = JSON.stringify({ ttlMs: 600_000 });
  const reply = await fetch(`http://${server.address}/v1/locks/l`, { method: 'POST', body });
  const { owner, token } = (await reply.json()) as { owner: string; token: number };
  t.equal(await send(`DELETE locks/l/${owner}`, { token: token - 1 }), 412);
  t.equal(await send(`DELETE locks/l/${owner}`, { token }), 200);
});

t.test('a route that cannot check it refuses the parameter', async (t) => {
  await client.map('m').put('k', 1);
  t.equal(await send('DELETE maps/m/k', { value: 1 }), 400);
});
