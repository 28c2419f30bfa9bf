/**
 * Copies of examples/web-app as clients of one secured cluster, which a real Prometheus watches with the shipped alert
 * rules. It takes as long as those rules wait, about three minutes: `npm run test:shared-cluster`.
 */
import { spawnSync } from 'node:child_process';
import fs from 'node:fs';
import path from 'node:path';
import t, { type Test } from 'tap';
import { WebSocket } from 'ws';
import { AuthFile } from '../../server/access/support/auth-file.ts';
import { TestCluster } from '../../support/cluster/test-cluster.ts';
import { freePorts } from '../../support/free-ports.ts';
import { root } from '../../support/root.ts';
import { type Running, start } from '../../support/run-program.ts';
import { pause, until } from '../../support/until.ts';
import { doneIn, install, open, scratch } from './support/example-project.ts';

t.setTimeout(900_000);
install('fastify@5', '@fastify/websocket@11');

const auth = new AuthFile(t);
// For the test's own looks at the nodes, and for Prometheus.
auth.anonymous = ['read', 'metrics'];
const tokens = new Map<string, string>();
for (const namespace of ['shop', 'blog', 'stopped', 'throws', 'cron']) {
  tokens.set(namespace, auth.add(namespace, ['read', 'write']));
  auth.users[namespace]!.namespace = namespace;
}
auth.write();
const cluster = await TestCluster.start(t, { args: ['--auth', auth.path] });

interface App {
  readonly dir: string;
  readonly port: number;
  /** Resolves to the status. */
  readonly call: (target: string, body?: object) => Promise<number>;
}

function startProcess(t: Test, ...args: Parameters<typeof start>): Running {
  const running = start(...args);
  t.teardown(async () => {
    running.child.kill('SIGKILL');
    await running.finished;
  });
  return running;
}

/** Starts a copy of the app in a namespace, with these replacements in its files. */
async function startApp(
  t: Test,
  namespace: string,
  ...edits: [file: string, from: string, to: string][]
): Promise<App> {
  const { dir } = open('web-app', {}, namespace);
  for (const [name, from, to] of edits) {
    const code = fs.readFileSync(path.join(dir, name), 'utf8');
    if (!code.includes(from)) throw new Error(`${name} has no ${from}`);
    fs.writeFileSync(path.join(dir, name), code.replace(from, to));
  }
  const [port] = (await freePorts(1)) as [number];
  const settings = {
    CORDWOOD_ADDR: cluster.addresses.join(),
    CORDWOOD_TOKEN: tokens.get(namespace),
    PORT: `${port}`,
  };
  const app = startProcess(t, process.execPath, ['app.js'], {
    cwd: dir,
    env: { ...process.env, ...settings },
  });
  const call: App['call'] = async (target, body) => {
    const post = body && {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(body),
    };
    const answer = await fetch(`http://127.0.0.1:${port}${target}`, post);
    await answer.arrayBuffer();
    return answer.status;
  };
  await until(
    () => `the app to serve: ${app.stdout()}${app.stderr()}`,
    async () => (await call('/prices/pear?user=first').catch(() => 0)) === 200,
  );
  return { dir, port, call };
}

t.test('two unchanged copies, under load and kills', { timeout: 300_000 }, async (t) => {
  const apps = await Promise.all(['shop', 'blog'].map((namespace) => startApp(t, namespace)));
  const heard = apps.map((): string[] => []);
  const sockets = await Promise.all(
    apps.map(async ({ port }, i) => {
      const socket = new WebSocket(`ws://127.0.0.1:${port}/chat?user=chat`);
      t.teardown(() => socket.terminate());
      socket.on('message', (text: Buffer) => heard[i]!.push(text.toString()));
      await new Promise((resolve, reject) => socket.once('open', resolve).once('error', reject));
      return socket;
    }),
  );

  let isLoaded = true;
  const answered = apps.map((): string[] => []);
  const failures: number[] = [];
  const loads = apps.map(async ({ call }, i) => {
    for (let n = 0; isLoaded; n++) {
      const status = await call(`/mails?user=${n}`, { to: `${i}-${n}` });
      if (status === 200) answered[i]!.push(`${i}-${n}`);
      else failures.push(status);
      await pause(5);
    }
  });
  for (let kills = 0; kills <= 3; kills++) {
    const before = answered.map(({ length }) => length);
    await until('more mails', () => answered.every(({ length }, i) => length > before[i]! + 50));
    if (kills === 3) break;
    const leader = await cluster.settled();
    await leader.kill();
    leader.start();
  }
  isLoaded = false;
  await Promise.all(loads);
  t.strictSame(failures, []);

  for (const [i, socket] of sockets.entries()) socket.send(`hello from ${i}`);
  await until('the chats', () => heard.every(({ length }) => length > 0));
  for (const [i, { dir }] of apps.entries()) {
    const sent = (): Set<string> => new Set(doneIn(dir, 'mail'));
    await until('all mails', () => sent().size >= answered[i]!.length);
    t.strictSame([...sent()].sort(), answered[i]!.toSorted(), 'it has sent its own mails, and no others');
    t.strictSame(doneIn(dir, 'price'), ['pear'], 'it has a cache of its own');
    t.strictSame(heard[i], [`hello from ${i}`], 'and a chat');
  }
  await until('the rate limit', async () => (await apps[0]!.call('/prices/pear?user=greedy')) === 429);
  t.equal(await apps[1]!.call('/prices/pear?user=greedy'), 200, 'and a rate limit');
});

const skip = spawnSync('prometheus', ['--version']).error !== undefined && 'needs prometheus on the PATH';
t.test('broken in three ways, it fires three alerts', { timeout: 600_000, skip }, async (t) => {
  const [port] = await freePorts(1);
  const file = path.join(scratch, 'prometheus.json');
  const config = {
    global: { scrape_interval: '5s', evaluation_interval: '5s' },
    rule_files: [path.join(root, 'deploy/alerts.yaml')],
    scrape_configs: [{ job_name: 'cordwood', static_configs: [{ targets: cluster.addresses }] }],
  };
  fs.writeFileSync(file, JSON.stringify(config));
  startProcess(t, 'prometheus', [
    `--config.file=${file}`,
    `--storage.tsdb.path=${path.join(scratch, 'prometheus')}`,
    `--web.listen-address=127.0.0.1:${port}`,
  ]);

  const apps = await Promise.all([
    startApp(t, 'shop'),
    startApp(t, 'stopped', ['app.js', 'void mails.work(', 'void (() => {})(']),
    startApp(t, 'throws', ['business.js', 'Math.random() < 0.02', 'true']),
    startApp(
      t,
      'cron',
      ['app.js', '0 3 * * *', '* * * * *'],
      ['business.js', 'note(`report ${job.id}`)', "throw new Error('no such table')"],
    ),
  ]);
  for (const { call } of apps) t.equal(await call('/mails', { to: 'ann' }), 200);

  let firing: string[] = [];
  const expected = [
    'cron CordwoodScheduleFailing',
    'stopped CordwoodQueueNoWorker',
    'throws CordwoodJobsFailed',
  ];
  await until(
    () => `the alerts; these fire: ${firing.join(', ')}`,
    async () => {
      await pause(2000);
      const answer = await fetch(`http://127.0.0.1:${port}/api/v1/alerts`).catch(() => null);
      if (answer?.ok !== true) return false;
      const { data } = (await answer.json()) as {
        data: { alerts: { state: string; labels: Record<string, string> }[] };
      };
      firing = data.alerts
        .filter(({ state, labels }) => state === 'firing' && 'queue' in labels)
        .map(({ labels }) => `${labels['namespace']} ${labels['alertname']}`);
      return expected.every((alert) => firing.includes(alert));
    },
    540_000,
  );
  t.comment(firing.join(', '));
  t.notMatch(firing.join(), /shop/, 'none fires for the copy that works');
});
