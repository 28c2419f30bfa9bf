/** What docs/moving-from-redis.md promises, with the real frameworks and servers. A part of `npm run test:apps`. */
import fs from 'node:fs';
import path from 'node:path';
import { io } from 'socket.io-client';
import t, { type Test } from '../../support/tap.ts';
import { startPostgres } from '../../../bench/peers/stores/postgres.ts';
import { startServer } from '../../../lib/server.ts';
import { startTestNode } from '../../../lib/testing.ts';
import { hasRedis, startRedis } from '../../extensions/bullmq/support/redis.ts';
import { freePorts } from '../../support/free-ports.ts';
import { start } from '../../support/run-program.ts';
import { pause, until } from '../../support/until.ts';
import { install, modules, open, scratch } from './support/example-project.ts';

const NEST =
  `@nestjs/common@12 @nestjs/core@12 @nestjs/platform-express@12 @nestjs/platform-socket.io@12 @nestjs/websockets@12
  @nestjs/bullmq@12 @nestjs/cache-manager@12 cache-manager@7 keyv@6 reflect-metadata@0 rxjs@7 bullmq@6 express-session@1
  express-rate-limit@8 typescript@7 @types/express@5 @types/express-session@1 @types/node@26
  ioredis@6 redis@6 connect-redis@11 rate-limit-redis@6 @keyv/redis@6 @socket.io/redis-adapter@8`.split(
    /\s+/,
  );
/** A built checkout of an earlier release, from which the app is upgraded. */
const EARLIER = process.env['EARLIER_CHECKOUT'];
const LONG = { timeout: 600_000 };

t.setTimeout(1_800_000);
t.test('NestJS on Redis', { ...LONG, skip: !hasRedis && 'needs redis-server' }, async (t) =>
  checkNest(t, 'wiring.redis.ts', { REDIS_URL: `redis://127.0.0.1:${(await startRedis(t)).port}` }),
);
t.test('NestJS on three replicas', { ...LONG }, (t) => checkNest(t, 'wiring.ts', {}));
t.test('NestJS through a rolling upgrade', { ...LONG, skip: !EARLIER && 'needs EARLIER_CHECKOUT' }, (t) =>
  checkNest(t, 'wiring.ts', {}, EARLIER),
);

/**
 * Runs three copies of the app. Each is killed in turn, so the leader is among them. With `earlier`, they start with that
 * checkout's app and library, and are replaced by the current ones.
 */
async function checkNest(t: Test, wiring: string, env: NodeJS.ProcessEnv, earlier?: string): Promise<void> {
  install(...NEST);
  const { dir, node } = open('nest');
  const compiler = path.join(modules, 'typescript/bin/tsc');
  fs.renameSync(path.join(dir, wiring), path.join(dir, 'wiring.ts'));
  t.equal((await node(compiler)).stdout, '');
  if (earlier !== undefined) {
    const copy = (from: string, to: string): void =>
      fs.cpSync(path.join(earlier, from), path.join(dir, 'earlier', to), { recursive: true });
    copy('examples/nest', '.');
    for (const name of ['package.json', 'dist']) copy(name, `node_modules/cordwood/${name}`);
    t.equal((await node(compiler, '--project', 'earlier', '--noCheck')).stdout, '');
  }
  const ports = await freePorts(3);
  const boot = (port: number, isEarlier = false): ReturnType<typeof start> =>
    start(process.execPath, [isEarlier ? 'earlier/out/main.js' : 'out/main.js'], {
      cwd: dir,
      env: { ...process.env, ...env, SECRET: 's', PORT: String(port) },
    });
  const apps = ports.map((port) => boot(port, earlier !== undefined));
  const heard = ports.map(() => new Set<string>());
  const sockets = ports.map((port, at) =>
    io(`http://127.0.0.1:${port}`, { transports: ['websocket'], reconnectionDelayMax: 500 }).on(
      'sent',
      (to: string) => heard[at]!.add(to),
    ),
  );
  t.teardown(() => {
    for (const socket of sockets) socket.close();
    for (const { child } of apps) child.kill('SIGKILL');
  });
  let cookie = '';
  const call = (at: number, target: string, method = 'GET'): Promise<Response> =>
    fetch(`http://127.0.0.1:${ports[at % 3]}/${target}`, {
      method,
      headers: { cookie, connection: 'close' },
    });
  const text = async (...request: Parameters<typeof call>): Promise<string> =>
    (await call(...request)).text();
  const allUp = (): Promise<unknown> =>
    until(
      () => `three sockets: ${apps.map((app) => app.stderr()).join('')}`,
      async () => sockets.every(({ connected }) => connected) && (await text(0, 'online')) === '3',
    );

  await allUp();
  const login = await call(0, 'login/ann', 'POST');
  await login.text();
  cookie = login.headers.get('set-cookie')!.split(';')[0]!;
  const price = await text(0, 'prices/pear');
  // Until then, a replica whose copy is up to `maxStalenessMs` old may miss, and store a different price.
  await pause(1000);
  const logins: number[] = [];
  for (const killed of [0, 1, 2]) {
    const ids: string[] = [];
    const sending = (async () => {
      while (ids.length < 30) ids.push(await text(killed + 1, 'mails/bob', 'POST'));
    })();
    await until('the first mails', () => ids.length >= 5);
    // An upgrade stops its replicas gracefully, but one crashes while the versions are mixed.
    apps[killed]!.child.kill(earlier === undefined || killed === 1 ? 'SIGKILL' : 'SIGTERM');
    await Promise.all([sending, apps[killed]!.finished]);
    t.equal(new Set(ids.filter((id) => /^\d+$/.test(id))).size, 30, 'each request has added a job');
    for (const id of ids)
      await until(`job ${id}`, async () => (await text(killed + 2, `mails/${id}`)) === 'completed');
    await text(killed + 1, `mails/after-${killed}`, 'POST');
    for (const at of [killed + 1, killed + 2]) {
      t.strictSame(
        [await text(at, 'me'), await text(at, 'prices/pear'), await text(at, 'online')],
        ['ann', price, '2'],
      );
      await until('the event', () => heard[at % 3]!.has(`after-${killed}`));
      logins.push((await call(at, 'login/ann', 'POST')).status);
    }
    apps[killed] = boot(ports[killed]!);
    await allUp();
    t.strictSame([await text(killed, 'me'), await text(killed, 'online')], ['ann', '3']);
    const fresh = await text(killed, `prices/new-${killed}`);
    for (const at of [0, 1, 2]) {
      t.equal(await text(at, 'prices/pear'), price);
      await text(at, `mails/back-${killed}-${at}`, 'POST');
      await until('the event at every replica', () => heard.every((to) => to.has(`back-${killed}-${at}`)));
    }
    t.equal(await text(killed, `prices/new-${killed}`), fresh, 'the new replica can write to the cache');
  }
  t.strictSame(logins, [201, 201, 201, 201, 429, 429]);
  for (const socket of sockets) socket.close();
  for (const { child } of apps) child.kill('SIGTERM');
  for (const { finished } of apps) t.match(await finished, { code: 0 }, 'it ends on its own');
}

t.test("Keyv's own suite, and Fastify, with a remote client", { ...LONG }, async (t) => {
  install('vitest@5', 'fastify@5', '@fastify/cookie@11', '@fastify/session@11', 'express-session@1');
  const { dir, node } = open('tests', { NO_COLOR: '1' });
  // The suite needs Keyv 5, so it cannot be installed beside the packages of the NestJS app.
  const packages = ['keyv@5', '@keyv/test-suite@2'];
  const installed = await start(
    'npm',
    ['install', '--no-audit', '--no-fund', '--ignore-scripts', ...packages],
    { cwd: dir },
  ).finished;
  t.equal(installed.code, 0, installed.stderr);
  const program = `
    import cookies from '@fastify/cookie';
    import session from '@fastify/session';
    import suite, { keyvIteratorTests } from '@keyv/test-suite';
    import { Client } from 'cordwood/client';
    import { SessionStore } from 'cordwood/express-session';
    import { KeyvCordwood } from 'cordwood/keyv';
    import { createDashboard, startServer } from 'cordwood/server';
    import { startTestNode } from 'cordwood/testing';
    import fastify from 'fastify';
    import Keyv from 'keyv';
    import * as test from 'vitest';
    const { node } = await startTestNode({ after: test.afterAll });
    const client = await Client.connect({ addresses: [(await startServer({ node, listen: { port: 0 } })).address] });
    for (const options of [{}, { maxStalenessMs: 1000, maxBytes: 1_000_000 }])
      for (const run of [suite, keyvIteratorTests]) run(test, Keyv, () => new KeyvCordwood(client, options));
    test.it('Fastify', async () => {
      const dashboard = await createDashboard({ node, path: '/admin' });
      const requireAdmin = async ({ session }, reply) => (session.visits ? undefined : reply.code(401).send());
      const app = fastify().register(cookies)
        .register(session, { store: new SessionStore({ client }), secret: 's'.repeat(32), cookie: { secure: false } })
        .get('/', async ({ session }) => (session.visits = (session.visits ?? 0) + 1))
        .all('/admin*', { onRequest: requireAdmin }, ({ raw, body }, reply) => dashboard(Object.assign(raw, { body }), reply.hijack().raw));
      const url = await app.listen({ host: '127.0.0.1', port: 0 });
      const headers = { cookie: (await fetch(url)).headers.get('set-cookie').split(';')[0] };
      test.expect(await (await fetch(url, { headers })).json()).toBe(2);
      await client.queue('q').push(1);
      const pause = (login) => fetch(url + '/admin/v1/queues/q/pause', { method: 'POST', body: '{}', headers: { ...login, 'content-type': 'application/json' } });
      test.expect([(await pause()).status, (await pause(headers)).status]).toEqual([401, 200]);
      test.expect(await (await fetch(url + '/admin', { headers })).text()).toMatch('<title>Cordwood');
      await app.close();
    });`;
  fs.writeFileSync(path.join(dir, 'keyv.test.js'), program);
  const { code, stdout, stderr } = await node(
    path.join(modules, 'vitest/vitest.mjs'),
    'run',
    '--testTimeout=60000',
  );
  t.equal(code, 0, stderr);
  t.match(stdout, /Tests +[89]\d passed/);
});

t.test(
  'the outbox gives one job for each committed row, although its relay is killed',
  { ...LONG },
  async (t) => {
    const postgres = await startPostgres(path.join(scratch, 'postgres'));
    if (postgres === null) return void t.pass('', { skip: 'needs PostgreSQL' });
    t.teardown(() => postgres.stop());
    install('pg@8');
    const { client, node: raft } = await startTestNode({ after: (close) => t.teardown(close) });
    const { address } = await startServer({ node: raft, listen: { port: 0 } });
    const { node } = open('outbox');
    const run = (code: string): ReturnType<typeof node> =>
      node(
        '--input-type=module',
        '--eval',
        `
      import { Client } from 'cordwood/client';
      import pg from 'pg';
      import { addJob, relay, TABLE } from './outbox.js';
      const [db, client] = [new pg.Client('${postgres.url}'), await Client.connect({ addresses: ['${address}'] })];
      const die = () => process.kill(process.pid, 'SIGKILL');
      await db.connect();
      ${code};
      process.exit();`,
      );
    const done: number[] = [];
    const queue = client.queue<{ value: number }>('mail');
    const finishJobs = async (): Promise<void> => {
      for (let job; (job = await queue.take()); await job.ack()) done.push(job.value.value);
    };
    const filled = await run(`await db.query(TABLE);
    for (let i = 0; i < 300; i++) {
      await db.query('BEGIN');
      await addJob(db, 'mail', i);
      await db.query(i < 250 ? 'COMMIT' : 'ROLLBACK');
    }`);
    t.equal(filled.stderr, '');
    await run('await relay(db, { transaction: (work) => client.transaction(work).then(die) })');
    await run("await relay({ query: (sql) => (sql === 'COMMIT' ? die() : db.query(sql)) }, client)");
    await finishJobs();
    t.ok(done.length >= 100, 'jobs are done whose rows are still there');
    await Promise.all(
      [1, 2].map(() => run("while ((await db.query('TABLE outbox')).rowCount > 0) await relay(db, client)")),
    );
    await finishJobs();
    t.strictSame(
      done.sort((a, b) => a - b),
      Array.from({ length: 250 }, (_, i) => i),
    );
  },
);
