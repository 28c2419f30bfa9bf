/**
 * Copies of examples/web-app as clients of one secured cluster, which a real Prometheus watches with the shipped alert
 * rules. It takes as long as those rules wait, about five minutes: `npm run test:shared-cluster`.
 */
import { spawnSync } from 'node:child_process';
import fs from 'node:fs';
import path from 'node:path';
import t, { type Test } from '../../support/tap.ts';
import { WebSocket } from 'ws';
import { Client } from '../../../lib/client.ts';
import { AuthFile } from '../../server/access/support/auth-file.ts';
import { TestCluster } from '../../support/cluster/test-cluster.ts';
import { freePorts } from '../../support/free-ports.ts';
import { pause, until } from '../../support/until.ts';
import { doneIn, install, open, scratch } from './support/example-project.ts';
import { startProcess, startPrometheus, startService } from './support/platform.ts';

t.setTimeout(1_500_000);
install('fastify@5', '@fastify/websocket@11');

const auth = new AuthFile(t);
// For the test's own looks at the nodes, and for Prometheus.
auth.anonymous = ['read', 'metrics'];
const operatorToken = auth.add('operator', ['read', 'write', 'admin']);
const tokenFileOf = (namespace: string): string => path.join(scratch, `${namespace}.token`);
function addToken(namespace: string): string {
  const token = auth.add(namespace, ['read', 'write']);
  auth.users[namespace]!.namespace = namespace;
  return token;
}
for (const namespace of ['shop', 'blog', 'stopped', 'throws', 'cron'])
  fs.writeFileSync(tokenFileOf(namespace), addToken(namespace));
auth.write();
const cluster = await TestCluster.start(t, { args: ['--auth', auth.path] });
const service = await startService(t, cluster);

interface App {
  readonly dir: string;
  readonly port: number;
  /** What it has printed: it logs only warnings and errors. */
  readonly output: () => string;
  /** Resolves to the status. */
  readonly call: (target: string, body?: object) => Promise<number>;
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
    CORDWOOD_ADDR: service,
    CORDWOOD_TOKEN_FILE: tokenFileOf(namespace),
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
  return { dir, port, call, output: () => app.stdout() + app.stderr() };
}

/** Asks an app to send mails, one after another, until it is stopped. */
class Load {
  /** The recipients of the mails that it has accepted, and the statuses of the other requests. */
  readonly answered: string[] = [];
  readonly failures: number[] = [];
  readonly #running: Promise<void>;
  #isStopped = false;

  constructor(app: App) {
    this.#running = this.#run(app);
  }

  progress(): Promise<unknown> {
    const before = this.answered.length;
    return until('more mails', () => this.answered.length > before + 50);
  }

  stop(): Promise<void> {
    this.#isStopped = true;
    return this.#running;
  }

  async #run({ call, port }: App): Promise<void> {
    for (let n = 0; !this.#isStopped; n++) {
      const to = `${port}-${n}`;
      const status = await call(`/mails?user=${to}`, { to }).catch(() => 0);
      if (status === 200) this.answered.push(to);
      else this.failures.push(status);
      await pause(5);
    }
  }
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

  const loads = apps.map((app) => new Load(app));
  for (let kills = 0; kills <= 3; kills++) {
    await Promise.all(loads.map((load) => load.progress()));
    if (kills === 3) break;
    const leader = await cluster.settled();
    await leader.kill();
    leader.start();
  }
  await Promise.all(loads.map((load) => load.stop()));
  const answered = loads.map((load) => load.answered);
  t.strictSame(
    loads.flatMap(({ failures }) => failures),
    [],
  );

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

t.test(
  'routine changes hurt nobody, and only the full namespace fires alerts',
  { timeout: 600_000, skip },
  async (t) => {
    const operator = await Client.connect({
      addresses: [service],
      token: operatorToken,
      namespace: 'shop',
      timeoutMs: 60_000,
    });
    t.teardown(() => operator.close());
    // A failure of the past, which new addresses must not revive.
    const old = operator.queue('old');
    await old.push(1);
    await (await old.take())!.fail('long ago', { final: true });
    await old.discard();
    const prometheus = await startPrometheus(t, cluster);
    const names = ['shop', 'blog'];
    const apps = await Promise.all(
      names.map((name) => startApp(t, name, ['business.js', 'Math.random() < 0.02', 'false'])),
    );
    const [shop, blog] = apps.map((app) => new Load(app)) as [Load, Load];
    t.teardown(() => Promise.all([shop.stop(), blog.stop()]));
    const progress = (): Promise<unknown> => Promise.all([shop.progress(), blog.progress()]);
    const reload = async (): Promise<void> => {
      auth.write();
      for (const { url } of cluster.nodes) {
        const answer = await fetch(`${url}/v1/admin/reload`, {
          method: 'POST',
          body: '{}',
          headers: { authorization: `Bearer ${operatorToken}`, 'content-type': 'application/json' },
        });
        t.match(await answer.text(), /"fault":null/);
      }
    };
    const untilScraped = (): Promise<unknown> =>
      until('Prometheus to see the leader at its address', async () => {
        const leaders = await prometheus.query(
          'cordwood_role{role="leader"} == 1 and count_over_time(cordwood_role[1m]) > 3',
        );
        return leaders.some(({ instance }) => cluster.addresses.includes(instance!));
      });
    await Promise.all([progress(), untilScraped()]);
    // Not `increase` of Prometheus: a node that replays its log counts the failures of the test before again.
    const failedAttempts = async (): Promise<string[]> => {
      const text = await (await fetch(`${(await cluster.settled()).url}/metrics`)).text();
      return [...text.matchAll(/^cordwood_queue_failed_attempts_total.*"mails".*/gm)]
        .map(([line]) => line)
        .sort();
    };
    const failedBefore = await failedAttempts();
    t.equal(failedBefore.length, names.length);

    t.comment('both tokens are changed, as docs/security.md says');
    const newTokens = names.map(addToken);
    await reload();
    for (const [i, name] of names.entries()) fs.writeFileSync(tokenFileOf(name), newTokens[i]!);
    for (const name of names) auth.users[name]!.tokens.shift();
    await reload();
    await progress();

    t.comment("the shop's token is narrowed to what it needs, and gets a rate");
    Object.assign(auth.users['shop']!, {
      requestsPerSecond: 100,
      only: [
        { role: 'producer', name: 'mails' },
        { role: 'worker', name: 'mails' },
        { role: 'cron' },
        { role: 'topic', name: 'chat' },
        { role: 'cache', name: 'prices' },
        { role: 'rate-limiter', name: 'api' },
      ],
    });
    await reload();
    await progress();
    t.strictSame(shop.failures, [], 'the shop has noticed none of that');

    t.comment("the shop's quota fills up");
    auth.namespaces = { shop: { maxBytes: 10_000_000 } };
    await reload();
    const fired = (alert: string): Promise<unknown> =>
      until(alert, async () => (await prometheus.fired()).includes(alert));
    for (let i = 0; i < 8; i++) await operator.stack('ballast').push('x'.repeat(1_000_000));
    await fired('shop CordwoodNamespaceAlmostFull');
    t.strictSame(shop.failures, [], 'the first alert comes in time');
    await operator.stack('ballast').push('x'.repeat(2_500_000));
    await Promise.all([
      fired('shop CordwoodNamespaceFull'),
      blog.progress(),
      until('refusals', () => shop.failures.length > 0),
    ]);
    await operator.stack('ballast').drop();
    await progress();
    const refused = shop.failures.length;

    t.comment('all nodes restart with new addresses');
    for (const node of cluster.nodes) {
      await node.signal('SIGTERM');
      node.moveTo((await freePorts(1))[0]!);
      node.start();
      await cluster.settled();
      prometheus.discover();
      await progress();
    }
    await untilScraped();
    await Promise.all([shop.stop(), blog.stop()]);

    t.strictSame(blog.failures, [], 'the other app has seen no error');
    t.equal(shop.failures.length, refused, 'and the shop only while it was full');
    for (const [i, { answered }] of [shop, blog].entries()) {
      const { dir, output } = apps[i]!;
      await until('all mails', () => doneIn(dir, 'mail').length >= answered.length);
      t.strictSame(doneIn(dir, 'mail').toSorted(), answered.toSorted(), 'each mail was sent once');
      t.notMatch(output(), names[i] === 'blog' ? /\S/ : /Warning|UNAUTH/);
    }
    t.strictSame(await failedAttempts(), failedBefore, 'no job has failed');
    // How long a commit takes depends on the machine that runs the test.
    const alerts = (await prometheus.fired()).filter((alert) => alert !== 'cluster CordwoodSlowCommits');
    t.strictSame(alerts, ['shop CordwoodNamespaceAlmostFull', 'shop CordwoodNamespaceFull']);
  },
);

t.test('broken in three ways, it fires three alerts', { timeout: 600_000, skip }, async (t) => {
  const prometheus = await startPrometheus(t, cluster);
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
      firing = await prometheus.fired();
      return expected.every((alert) => firing.includes(alert));
    },
    540_000,
  );
  t.comment(firing.join(', '));
  t.notMatch(firing.join(), /shop/, 'none fires for the copy that works');
});
