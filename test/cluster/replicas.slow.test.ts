// examples/replicas as real processes: in terminals, and with the settings of its manifests in networks of their own.
import fs from 'node:fs';
import path from 'node:path';
import t, { type Test } from '../support/tap.ts';
import { parse, parseAllDocuments } from 'yaml';
import { readDocument } from '../docs/support/fences.ts';
import { Workplace } from '../docs/support/workplace.ts';
import { NetworkHosts } from '../support/network-hosts.ts';
import { run, type Running, start } from '../support/run-program.ts';
import { until } from '../support/until.ts';

const PROGRAM = readDocument('examples/replicas/replica.js');
/** Prints the first answer with status 200, or nothing after a hundred tries. A process for each try would starve the pods. */
const ASK = `(function ask(left) {
  const again = () => left > 0 && setTimeout(ask, 100, left - 1);
  require('node:http').get(process.argv[1], { agent: false }, (answer) => {
    if (answer.statusCode === 200) answer.pipe(process.stdout);
    else answer.resume().on('close', again);
  }).on('error', again);
})(100)`;

type Settings = Record<string, string>;

function settingsOf(file: string): Settings {
  const workload = parseAllDocuments(readDocument(`examples/replicas/${file}`))
    .at(-1)!
    .toJS();
  const env: { name: string; value: string }[] = workload.spec.template.spec.containers[0].env;
  return Object.fromEntries(env.map(({ name, value }) => [name, value]));
}

function served(replica: Running): Promise<{ id: number; url: string }> {
  return until(
    () => `a replica to serve:\n${replica.stderr()}`,
    () => {
      const [, id, url] = /node (\d+) serves (\S+)/.exec(replica.stdout()) ?? [];
      return url === undefined ? null : { id: Number(id), url };
    },
  );
}

async function end(replica: Running, signal: NodeJS.Signals = 'SIGKILL'): Promise<number | null> {
  replica.child.kill(signal);
  return (await replica.finished).code;
}

/** Containers, as far as a replica can tell: each has an address, a host name and an /etc/hosts of its own. */
class Pods {
  readonly #t: Test;
  readonly #hosts: NetworkHosts;
  readonly #dir: string;

  /** Returns null where there are no namespaces. */
  static async open(t: Test, count: number): Promise<Pods | null> {
    const { dir } = await Workplace.open(t);
    fs.writeFileSync(path.join(dir, 'replica.mjs'), PROGRAM);
    try {
      return new Pods(t, NetworkHosts.open(t, count), dir);
    } catch (error) {
      if (process.env['NEEDS_NAMESPACES'] !== undefined) throw error;
      t.pass('pods', { skip: 'no network namespaces' });
      return null;
    }
  }

  private constructor(t: Test, hosts: NetworkHosts, dir: string) {
    this.#t = t;
    this.#hosts = hosts;
    this.#dir = dir;
    const names = [0, 1, 2, 3].map((n) => `${hosts.addressOf(n + 1)} app-${n}.app\n`);
    fs.writeFileSync(path.join(dir, 'hosts'), names.join(''));
  }

  volume(name: string): string {
    return path.join(this.#dir, name);
  }

  start(host: number, name: string, settings: Settings, volume: string): Running {
    const script = 'hostname "$0" && mount --bind hosts /etc/hosts && exec "$1" replica.mjs';
    const env = { ...process.env, ...settings, DATA_DIR: this.volume(volume) };
    const command = this.#hosts.on(host, 'unshare', [
      '--uts',
      '--mount',
      'sh',
      '-c',
      script,
      name,
      process.execPath,
    ]);
    const pod = start(...command, { cwd: this.#dir, env });
    this.#t.teardown(() => end(pod));
    return pod;
  }

  /** Waits until the pod on that host answers with 200, and returns the answer. */
  get(host: number, target: string): Promise<string> {
    const url = `http://${this.#hosts.addressOf(host)}:8080${target}`;
    return until(`${url} to answer`, async () => {
      const { stdout } = await run(...this.#hosts.on(host, process.execPath, ['--eval', ASK, url]));
      return stdout !== '' && stdout.trim();
    });
  }

  async count(host: number): Promise<number> {
    await this.get(host, '/ready');
    return Number(await this.get(host, '/'));
  }
}

t.jobs = 3;

t.test('one file in three terminals', async (t) => {
  const place = await Workplace.open(t);
  const replicas = [1, 2, 3].map(() => place.start(`'${process.execPath}' --input-type=module`));
  for (const replica of replicas) {
    t.teardown(() => end(replica));
    replica.child.stdin!.end(PROGRAM);
  }
  const nodes = await Promise.all(replicas.map(served));
  t.strictSame(nodes.map(({ id }) => id).sort(), [1, 2, 3]);
  const count = async (url: string): Promise<string> => {
    await until('it to be ready', async () => (await fetch(`${url}ready`)).ok);
    return (await fetch(url)).text();
  };
  t.equal(await count(nodes[0]!.url), '1\n');
  t.equal(await end(replicas[0]!, 'SIGINT'), 0);
  t.equal(await count(nodes[1]!.url), '2\n');
});

t.test('a StatefulSet: a pod beyond the list, and one that comes back empty', async (t) => {
  const pods = await Pods.open(t, 4);
  if (pods === null) return;
  const settings = settingsOf('statefulset.yaml');
  const pod = (n: number): Running => pods.start(n + 1, `app-${n}`, settings, `data-${n}`);
  const first = [0, 1, 2].map(pod);
  t.strictSame(
    (await Promise.all(first.map(served))).map(({ id }) => id),
    [1, 2, 3],
  );
  t.equal((await served(pod(3))).id, 4);
  t.equal(await pods.count(4), 1);
  await end(first[0]!);
  fs.rmSync(pods.volume('data-0'), { recursive: true });
  t.equal((await served(pod(0))).id, 5);
  await until('it to vote', () =>
    first.some((one) => /node 5 (becomes a voter|is in the cluster list)/.test(one.stderr())),
  );
  await end(first[1]!);
  t.equal(await pods.count(1), 2, 'another of the first three may go now');
});

t.test('a Deployment, or Compose: a rolling update, in which every address changes', async (t) => {
  const settings = settingsOf('deployment.yaml');
  t.strictSame(parse(readDocument('examples/replicas/compose.yaml')).services.app.environment, settings);
  const pods = await Pods.open(t, 6);
  if (pods === null) return;
  const pod = (host: number): Running => pods.start(host, `app-5d9c7-x${host}`, settings, 'shared');
  const old = [1, 2, 3].map(pod);
  await Promise.all(old.map(served));
  t.equal(await pods.count(1), 1);
  for (const [i, replica] of old.entries()) {
    await served(pod(4 + i));
    t.equal(await pods.count(4 + i), 2 + i);
    t.equal(await end(replica, 'SIGTERM'), 0);
  }
  t.equal(await pods.count(4), 5);
  t.strictSame(
    fs.readdirSync(pods.volume('shared')).sort(),
    ['1', '2', '3', '4', 'places'],
    'places are used again',
  );
});
