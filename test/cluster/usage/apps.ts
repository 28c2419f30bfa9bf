/**
 * The examples that need other people's programs, with the real ones: PM2, Fastify, webpack, Rollup, Next.js, Jest and Vitest. They
 * are over 400 packages, and PM2 is under the AGPL, so they are no dependencies: `npm run test:apps` installs them in a
 * temporary project.
 */
import fs from 'node:fs';
import { request } from 'node:http';
import { tmpdir } from 'node:os';
import path from 'node:path';
import t, { type Test } from '../../support/tap.ts';
import { WebSocket } from 'ws';
import { freePorts } from '../../support/free-ports.ts';
import { start } from '../../support/run-program.ts';
import { pause, until } from '../../support/until.ts';
import { doneIn, install, modules, open, scratch } from './support/example-project.ts';

const CALLERS = 4;

/** Returns a directory from which no node_modules can be found. */
function testPlace(t: Test): string {
  const place = fs.mkdtempSync(path.join(tmpdir(), 'cordwood-deployed-'));
  t.teardown(() => fs.rmSync(place, { recursive: true, force: true }));
  return place;
}

t.setTimeout(900_000);
t.test('Vitest, with fake timers', { timeout: 300_000 }, async (t) => {
  install('vitest@5');
  const { dir, node } = open('tests', { NO_COLOR: '1' });
  fs.renameSync(path.join(dir, 'mails.vitest.js'), path.join(dir, 'mails.test.js'));
  const vitest = await node(path.join(modules, 'vitest/vitest.mjs'), 'run', '--testTimeout=60000');
  t.match(vitest, { code: 0, stdout: /Tests +1 passed/ }, 'Vitest');
});

t.test('Jest, with fake timers and with a server', { timeout: 300_000 }, async (t) => {
  install('jest@30');
  const { dir, node } = open('tests', { NO_COLOR: '1' });
  fs.writeFileSync(
    path.join(dir, 'server.jest.cjs'),
    `const { startTestNode } = require('cordwood/testing');
    const { startServer } = require('cordwood/server');
    test('HTTP is served', async () => {
      const cordwood = await startTestNode();
      const server = await startServer({ node: cordwood.node, listen: { port: 0 } });
      try {
        for (const path of ['/healthz', '/metrics', '/ui/', '/v1/stacks'])
          expect((await fetch('http://' + server.address + path)).status).toBe(200);
      } finally {
        await server.close();
        await cordwood.close();
      }
    });`,
  );
  const settings = ['--testMatch=**/*.jest.cjs', '--testTimeout=60000', `--cacheDirectory=${scratch}/jest`];
  const jest = await node(path.join(modules, 'jest/bin/jest.js'), ...settings);
  t.match(jest, { code: 0, stderr: /Tests: +2 passed/ }, 'Jest');
});

t.test('webpack', { timeout: 300_000 }, async (t) => {
  install('webpack@5');
  const { dir, node } = open('tests');
  const program = `
    import { Client, RaftNode } from 'cordwood';
    for (const thread of [false, true]) {
      const node = await RaftNode.start({ autopilot: true, voters: 1, dataDir: 'data', thread });
      console.log(await Client.local(node).counter('starts').add());
      await node.close();
    }`;
  fs.writeFileSync(path.join(dir, 'app.js'), program);
  const out = testPlace(t);
  const config = {
    entry: './app.js',
    target: 'node',
    mode: 'production',
    optimization: { minimize: false },
    output: { path: out, filename: 'app.cjs' },
  };
  const built = await node(
    '--eval',
    `require('webpack')(${JSON.stringify(config)}, (error, stats) => console.log(error ?? stats.toString('errors-only')))`,
  );
  t.equal(built.stdout.trim(), '');
  const { stdout, stderr } = await start(process.execPath, ['app.cjs'], { cwd: out }).finished;
  t.equal(stdout, '1\n2\n', stderr);
});

t.test('Rollup, with its plugin for CommonJS', { timeout: 300_000 }, async (t) => {
  install('rollup@5', '@rollup/plugin-node-resolve@16', '@rollup/plugin-commonjs@29');
  const { dir, node } = open('tests');
  const program = `
    import { RaftNode, Client as Same } from 'cordwood';
    import { Client } from 'cordwood/client';
    for (const thread of [false, true]) {
      const node = await RaftNode.start({ autopilot: true, voters: 1, dataDir: 'data', thread });
      console.log(Same === Client, await Client.local(node).counter('starts').add());
      await node.close();
    }`;
  fs.writeFileSync(path.join(dir, 'app.js'), program);
  const out = testPlace(t);
  const script = `
    import { rollup } from 'rollup';
    import { nodeResolve } from '@rollup/plugin-node-resolve';
    import commonjs from '@rollup/plugin-commonjs';
    const plugins = [nodeResolve({ exportConditions: ['node'] }), commonjs()];
    const bundle = await rollup({ input: 'app.js', plugins });
    await bundle.write({ dir: ${JSON.stringify(out)}, entryFileNames: 'app.mjs', chunkFileNames: '[name].mjs' });`;
  t.match(await node('--input-type=module', '--eval', script), { code: 0 });
  const { stdout, stderr } = await start(process.execPath, ['app.mjs'], { cwd: out }).finished;
  t.equal(stdout, 'true 1\ntrue 2\n', stderr);
});

t.test('the web application under PM2: reloaded and killed under load', { timeout: 600_000 }, async (t) => {
  install('pm2@7', 'fastify@5', '@fastify/websocket@11');
  const home = path.join(scratch, 'pm2');
  // Without these, PM2 asks its makers for the newest version.
  const { dir, node } = open('web-app', {
    PM2_HOME: home,
    PM2_DISCRETE_MODE: 'true',
    PM2_DISABLE_VERSION_CHECK: 'true',
  });
  fs.mkdirSync(home);
  fs.writeFileSync(path.join(home, 'touch'), '0');
  const pm2 = async (...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await node(path.join(modules, 'pm2/bin/pm2'), ...args);
    if (code !== 0) throw new Error(`pm2 ${args.join(' ')}: ${stdout}${stderr}`);
    return stdout;
  };
  const pids = async (): Promise<number[]> =>
    (JSON.parse(await pm2('jlist')) as { pid: number }[]).map(({ pid }) => pid);
  const [port] = await freePorts(1);
  const file = path.join(dir, 'app.js');
  const code = fs.readFileSync(file, 'utf8');
  t.ok(code.trimEnd().split('\n').length <= 60, 'it has at most 60 lines');
  // Every minute is night here, and one window of the rate limit lasts for the whole test.
  const changed = code.replace('7380', String(port)).replace('0 3 * * *', '* * * * *');
  fs.writeFileSync(
    file,
    changed.replace('perMs: 60_000', 'perMs: 3_600_000').replace('ttlMs: 60_000', 'ttlMs: 3_600_000'),
  );
  const done = (kind: string): string[] => doneIn(dir, kind);
  /** Resolves to the status, or to the code of the connection's error. Each call has a connection of its own. */
  const call = (target: string, body?: object): Promise<number | string> =>
    new Promise((resolve) => {
      const post =
        body === undefined ? {} : { method: 'POST', headers: { 'content-type': 'application/json' } };
      request({ host: '127.0.0.1', port, path: target, agent: false, timeout: 90_000, ...post }, (answer) => {
        answer.resume().on('close', () => resolve(answer.statusCode!));
      })
        .on('timeout', () => resolve('timeout'))
        .on('error', (error: NodeJS.ErrnoException) => resolve(error.code!))
        .end(JSON.stringify(body));
    });

  let isLoaded = true;
  let failures: (number | string)[] = [];
  const answered: string[] = [];
  const greedy: (number | string)[] = [];
  const load = async (caller: number): Promise<void> => {
    for (let i = 0; isLoaded; i++) {
      const to = `${caller}-${i}`;
      const status = await call(`/mails?user=${to}`, { to });
      if (status === 200) answered.push(to);
      else failures.push(status);
      if (caller === 0) greedy.push(await call('/prices/pear?user=greedy'));
      await pause(20);
    }
  };
  const moreAnswers = async (): Promise<void> => {
    const before = answered.length;
    await until('more answers', () => answered.length > before + 30);
  };

  const begunMs = Date.now();
  try {
    await pm2('start', 'ecosystem.config.cjs');
    await until('the first answer', async () => (await call('/prices/pear?user=first')) === 200);
    const loads = Array.from({ length: CALLERS }, (_, caller) => load(caller));
    await moreAnswers();

    const old = await pids();
    await pm2('reload', 'app');
    await moreAnswers();
    t.strictSame(
      (await pids()).filter((pid) => old.includes(pid)),
      [],
      'the reload has replaced all replicas',
    );
    t.strictSame(
      failures.filter((failure) => failure !== 'ECONNRESET'),
      [],
      'it has refused no request',
    );
    t.ok(failures.length <= CALLERS, `${failures.length} requests in flight have failed`);

    for (const instance of [0, 1, 2]) {
      failures = [];
      const pid = await until('the replica to run', async () => (await pids())[instance]! > 0 && pids());
      process.kill(pid[instance]!, 'SIGKILL');
      await moreAnswers();
      t.strictSame(
        failures.filter((failure) => typeof failure === 'number'),
        [],
        `no error answer after kill ${instance + 1}`,
      );
    }
    t.strictSame(fs.readdirSync(path.join(dir, 'data')).sort(), ['1', '2', '3', 'places']);

    await pm2('scale', 'app', '5');
    const hasJoined = (place: number): boolean => {
      const note = path.join(dir, `data/places/${place}/note`);
      return fs.existsSync(note) && /"voters":\[\d/.test(fs.readFileSync(note, 'utf8'));
    };
    await until('two learners', () => hasJoined(4) && hasJoined(5));
    await pm2('scale', 'app', '3');
    await moreAnswers();
    t.pass('the cluster serves after PM2 has ended its two oldest instances');

    await until('the rate limit', () => greedy.includes(429));
    isLoaded = false;
    await Promise.all(loads);

    const allowed = greedy.filter((status) => status === 200).length;
    const unknown = greedy.filter((status) => typeof status === 'string').length;
    t.ok(allowed <= 100 && allowed + unknown >= 100, `the rate limit of 100 has allowed ${allowed}`);
    t.strictSame(done('price'), ['pear'], 'the price was looked up once');
    const unsent = (): string[] => answered.filter((to) => !done('mail').includes(to));
    await until(
      () => `the mails ${unsent().join()}`,
      () => new Set(done('mail')).size >= answered.length && unsent().length === 0,
    );
    t.pass(`all ${answered.length} answered mails were sent`);

    // PM2 hands connections to the replicas in turn.
    const heard: string[] = [];
    const sockets: WebSocket[] = [];
    for (let i = 0; i < 6; i++) {
      const socket = new WebSocket(`ws://127.0.0.1:${port}/chat?user=chat`);
      socket.on('message', (text: Buffer) => heard.push(text.toString()));
      await new Promise((resolve, reject) => socket.once('open', resolve).once('error', reject));
      sockets.push(socket);
    }
    sockets[0]!.send('hello');
    await until('all sockets to hear it', () => heard.length === sockets.length);
    t.strictSame(new Set(heard), new Set(['hello']));
    for (const socket of sockets) socket.terminate();

    const reports = await until('the nightly job', () => done('report').length > 0 && done('report'));
    const nights = Math.floor(Date.now() / 60_000) - Math.floor(begunMs / 60_000);
    t.ok(
      reports.length <= nights && new Set(reports).size === reports.length,
      `${reports.length} reports in ${nights} nights`,
    );
  } finally {
    isLoaded = false;
    if (!t.passing()) t.comment(await pm2('logs', '--nostream', '--lines', '30'));
    await pm2('kill');
  }
});

t.test('Next.js', { timeout: 600_000 }, async (t) => {
  install('next@16', 'react@19', 'react-dom@19');
  const env = { NEXT_TELEMETRY_DISABLED: '1' };
  const { dir, node } = open('next', env);
  const next = path.join(modules, 'next/dist/bin/next');
  t.match(await node(next, 'build'), { code: 0 });
  t.notOk(fs.existsSync(path.join(dir, 'data')), 'the build starts no node');
  const [port] = await freePorts(1);
  const out = testPlace(t);
  fs.cpSync(path.join(dir, '.next/standalone'), out, { recursive: true });
  const address = { HOSTNAME: '127.0.0.1', PORT: String(port) };
  const server = start(process.execPath, ['next/server.js'], {
    cwd: out,
    env: { ...process.env, ...env, ...address, DATA_DIR: testPlace(t) },
  });
  t.teardown(async () => {
    server.child.kill('SIGKILL');
    await server.finished;
  });
  await until('it to listen', () => server.stdout().includes('Ready'));
  for (const count of ['1', '2'])
    t.equal(
      await (await fetch(`http://127.0.0.1:${port}/visits`, { method: 'POST' })).text(),
      count,
      server.stderr(),
    );
});
