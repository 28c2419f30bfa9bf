// Runs the image as deploy/ says: containers made by hand, in namespaces of their own. Called by main.ts, which has built
// the image.
import { mkdirSync, readFileSync } from 'node:fs';
import t, { type Test } from '../../support/tap.ts';
import type { NodeStatus } from '../../../lib/node/8-api/status/status.ts';
import { until } from '../../support/until.ts';
import type { Image } from './build-image.ts';
import { Container, openNetwork } from './container.ts';
import { composeServices, makeSecrets, pods, type Service } from './manifests.ts';

const [place] = process.argv.slice(2) as [string];
const image = JSON.parse(readFileSync(`${place}/image.json`, 'utf8')) as Image;
let containers = 0;

function make(t: Test, services: readonly Service[]): Container[] {
  const made = services.map(({ name, env, secrets }) => {
    const number = ++containers;
    const own = `${place}/${number}`;
    mkdirSync(own);
    return new Container({ image, place: own, name, number, env, secrets });
  });
  t.teardown(async () => {
    if (!t.passing()) for (const container of made) t.comment(`--- ${container.name}\n${container.log}`);
    await Promise.all(made.map((container) => container.signal('SIGKILL')));
  });
  return made;
}

/** Starts containers whose names become known only when all of them wait for that. */
async function startAll(t: Test, all: readonly Container[]): Promise<void> {
  const startMs = performance.now();
  for (const container of all) container.start();
  await until('all wait', () => all.every(({ log }) => log.includes('is waiting to learn its node ID')));
  const knownMs = performance.now();
  for (const container of all) container.know(all);
  await allReady(all);
  const seconds = (sinceMs: number): string => `${((performance.now() - sinceMs) / 1000).toFixed(1)} s`;
  t.comment(`ready ${seconds(startMs)} after the start, ${seconds(knownMs)} after the names were known`);
}

const allReady = (all: readonly Container[]): Promise<boolean> =>
  until('all ready', async () =>
    (await Promise.all(all.map((container) => container.probe('/readyz')))).every((code) => code === 200),
  );

/** A node contacts its peers before it opens its client port. */
const listening = (container: Container): Promise<boolean> =>
  until(`${container.name} to listen`, async () => (await container.probe('/healthz')) !== 0);

async function statusOf({ address }: Container): Promise<NodeStatus> {
  return (await (await fetch(`http://${address}:12380/v1/status`)).json()) as NodeStatus;
}

openNetwork();

t.test('the image', async (t) => {
  const { User, Volumes, ExposedPorts } = image.config;
  t.equal(User, '65532:65532');
  t.strictSame(Object.keys(Volumes), ['/data']);
  t.strictSame(Object.keys(ExposedPorts).sort(), ['12379/tcp', '12380/tcp']);
});

t.test('a container with a misspelt variable serves nobody', async (t) => {
  const env = { CORDWOOD_ID: '1', CORDWOOD_CLUSTER: '127.0.0.1:12379', CORDWOOD_AUTH_FILE: '/auth.json' };
  const [container] = make(t, [{ name: 'misspelt', env }]) as [Container];
  await t.rejects(
    container.exec('cordwood', 'start'),
    /: 2\n.*no command reads CORDWOOD_AUTH_FILE \(did you mean CORDWOOD_AUTH\?/s,
  );
});

t.test('compose: three containers', async (t) => {
  const all = make(t, composeServices());
  await startAll(t, all);
  const [first] = all as [Container];
  t.match(await first.exec('cordwood', 'push', 'jobs', 'hello'), '1');
  await until('a backup', () => first.exec('cordwood', 'inspect', '/backup').catch(() => null));
  await t.rejects(first.exec('mkdir', '/app/new'), /Read-only file system/);
  t.match(await first.exec('node', '-p', 'process.getuid() + ":" + process.getgid()'), '65532:65532');

  const { Entrypoint } = image.config;
  t.match(await first.exec(...Entrypoint, 'status', '--addr', `${first.address}:12380`), /leader/);

  const before = await statusOf(first);
  const leader = all[before.leader! - 1]!;
  const others = all.filter((container) => container !== leader);
  t.strictSame(await leader.signal('SIGTERM'), { code: 0, signal: null }, 'it ends well');
  const after = await until('a new leader', async () => {
    const status = await statusOf(others[0]!);
    return status.leader !== null && status.leader !== before.leader ? status : null;
  });
  t.equal(after.term, before.term + 1, 'leadership was handed over: no election had to be repeated');

  await others[0]!.signal('SIGTERM');
  const last = others[1]!;
  await until('it knows that the quorum is lost', async () => (await last.probe('/readyz')) === 503);
  t.equal(await last.probe('/healthz'), 200, 'a restart would not help');
});

t.test('kubernetes: a pod that lost its volume is replaced by one command, and pods are added', async (t) => {
  const all = make(t, pods(4, makeSecrets(`${place}/secrets`, image.config.User)));
  const [one, , three, four] = all as [Container, Container, Container, Container];
  const members = all.slice(0, 3);
  await startAll(t, members);
  await one.exec('cordwood', 'push', 'jobs', 'hello');
  t.equal(await one.probe('/v1/stacks'), 400, 'TLS is required');
  await t.rejects(one.exec('env', '-u', 'CORDWOOD_TOKEN_FILE', 'cordwood', 'list'), /requires a login/);

  await three.signal('SIGKILL');
  three.makeVolume();
  three.start();
  await until('it waits', async () => /^4\twaiting/m.test(await one.exec('cordwood', 'members')));
  await listening(three);
  t.equal(await three.probe('/readyz'), 503);
  t.match(await one.exec('cordwood', 'member', 'replace', '3'), /Voters: 1, 2, 4$/m);
  await allReady(members);
  t.match(await three.exec('cordwood', 'pop', 'jobs'), 'hello');
  await one.exec('cordwood', 'backup', '/data', '--keep', '14');

  for (const container of all) container.know(all);
  four.start();
  await listening(four);
  const [, command] = await until('it says how it is added', () =>
    /cordwood (member add [^"]*)/.exec(four.log),
  );
  t.match(await one.exec('cordwood', ...command!.split(' ')), /Voters: 1, 2, 4, 5$/m);
});
