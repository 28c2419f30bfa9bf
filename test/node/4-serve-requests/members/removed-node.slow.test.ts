// What a removed node says while its process keeps running.
import t from '../../../support/tap.ts';
import { nodeTable } from '../../../../bin/cluster/node-table.ts';
import { builtInMachine, Client } from '../../../../lib/index.ts';
import { startServer } from '../../../../lib/server.ts';
import { ask, errorOf, raw } from '../../../server/support/http.ts';
import { freePorts } from '../../../support/free-ports.ts';
import { until } from '../../../support/until.ts';
import { FAST_ELECTIONS, NodeCluster } from '../../../support/cluster/node-cluster.ts';

const REMOVED = /was removed from the cluster.*Stop it/;
/** A call that waited for its timeout would outlast the test. */
const HOUR_MS = 3_600_000;

const cluster = await NodeCluster.start(t, 3, { ...FAST_ELECTIONS, machineOf: () => builtInMachine() });
const node = await cluster.settled();
const limits = { commandTimeoutMs: HOUR_MS, maxCommandTimeoutMs: HOUR_MS };
const server = await startServer({ node, listen: { port: 0 }, limits });
t.teardown(() => server.close());
const used = Client.local(node, { timeoutMs: HOUR_MS });
t.teardown(() => used.close());
await used.stack('s').create();
const waiting = used
  .stack('s')
  .pop({ waitMs: HOUR_MS })
  .catch((error: unknown) => error);
await until('the pop waits', () => node.metrics().takers === 1);
const others = cluster.nodes.filter((other) => other !== node);

const holder = Client.local(others[0]!, { timeoutMs: HOUR_MS });
t.teardown(() => holder.close());
await holder.lock('door').acquire({ ttlMs: HOUR_MS });
await used.merged.counter('likes').add();
const trip = used.workflow('trip');
await trip.start(null, { id: '1' });
const caught = (call: Promise<unknown>): Promise<unknown> => call.catch((error: unknown) => error);
const longWaits = {
  lock: caught(used.lock('door').acquire()),
  httpLock: ask(server.port, '/v1/locks/door', { method: 'POST', body: `{"waitMs":${HOUR_MS}}` }),
  run: caught(trip.result('1')),
  event: caught(trip.send('1', 'end', null, { untilReceived: true })),
  job: caught(used.queue('mail').run('hello')),
};
await until('two calls wait for the lock', async () => (await used.lock('door').state()).waiting === 2);
await until('the event is stored', async () => (await trip.inspect('1'))?.events.length === 1);
await until('the job is stored', async () => (await used.queue('mail').stats()) !== undefined);
await node.reconfigure({ voters: others.map(({ id }) => id) });
await until('the node knows', () => node.status().quarantineCode === 'NODE_REMOVED');

t.test('it reports its removal, and no other fault', async (t) => {
  t.match(node.explain().findings, [{ code: 'NODE_REMOVED', message: REMOVED }]);
  t.match(node.status().peers, [{ connected: false }, { connected: false }]);
  const ready = errorOf(await ask(server.port, '/readyz'));
  t.match(ready, { code: 'NODE_REMOVED', message: REMOVED });
  const { text: overview } = await ask(server.port, '/v1/overview');
  const { health, events } = JSON.parse(overview) as { health: { sentence: string }; events: unknown };
  t.match(health.sentence, REMOVED);
  const report = { id: node.id, pid: null, clientAddress: '', peerAddress: '', note: '' };
  const table = nodeTable([{ ...report, state: 'up', status: node.status() }]);
  t.match(table, 'removed');
  t.notMatch(JSON.stringify([ready, health, events, table]), /quarantine|firewall/i);
  t.match((await ask(server.port, '/metrics')).text, /^cordwood_removed 1$/m);
});

t.test('its callers are refused at once', async (t) => {
  const refusal = { code: 'NO_LEADER', outcome: 'not_applied', message: REMOVED };
  t.match(await waiting, refusal, 'a pop that was waiting');
  await using fresh = Client.local(node, { timeoutMs: HOUR_MS });
  for (const client of [used, fresh]) {
    const pushes = Array.from({ length: 1_000 }, (_, i) =>
      client
        .stack('s')
        .push(i)
        .catch((error: unknown) => error),
    );
    t.match(await pushes[0], refusal);
    t.match((await Promise.all(pushes)).at(-1), refusal);
    await t.rejects(client.stack('s').size(), refusal);
    await t.rejects(client.admin.transferLeadershipTo(), refusal);
    t.equal((await client.status()).id, node.id, 'queries about the node are answered');
  }
  await t.rejects(node.backup({ timeoutMs: HOUR_MS }), refusal);
  for (const path of ['/sPush', '/sSize']) {
    const answer = await ask(server.port, path, { method: 'POST', body: path === '/sPush' ? 's,1' : 's' });
    t.equal(answer.status, 503);
    t.match(errorOf(answer), refusal);
  }
  t.match(await raw(server.port, 'LPUSH s 1\r\nQUIT\r\n'), REMOVED);
});

t.test('waits for a lock, a run or a job end too', async (t) => {
  const refusal = { code: 'NO_LEADER', outcome: 'not_applied', message: REMOVED };
  t.match(await longWaits.lock, refusal);
  t.match(errorOf(await longWaits.httpLock), refusal);
  t.match(await longWaits.run, refusal);
  t.match(await longWaits.event, { ...refusal, outcome: 'unknown' }, 'the event is stored');
  t.match(await longWaits.job, { ...refusal, outcome: 'unknown' }, 'the job is stored');
});

t.test('so do calls for CRDTs', async (t) => {
  const likes = used.merged.counter('likes');
  await t.rejects(likes.add(), { code: 'SHUTTING_DOWN', outcome: 'not_applied', message: REMOVED });
  await t.rejects(likes.get(), { code: 'NO_LEADER', outcome: 'not_applied', message: REMOVED });
});

t.test('a client with another address continues there', async (t) => {
  const [port] = await freePorts(1);
  const member = await startServer({ node: others[0]!, listen: { port: port! } });
  t.teardown(() => member.close());
  t.match((await ask(member.port, '/metrics')).text, /^cordwood_removed 0$/m);
  await member.close();
  await using client = await Client.connect({
    addresses: [server.address, member.address],
    timeoutMs: HOUR_MS,
  });
  const pushed = client.stack('s').push(1);
  const locked = client.lock('window').acquire();
  const ended = caught(client.workflow('trip').result('1'));
  const again = await startServer({ node: others[0]!, listen: { port: port! } });
  t.teardown(() => again.close());
  t.equal(await pushed, 1);
  t.equal(await (await locked).release(), true);
  await holder.workflow('trip').cancel('1');
  t.match(await ended, { code: 'RUN_CANCELLED' });
});
