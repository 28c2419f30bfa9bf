// @shares-process
// Backups of a cluster that has lost data: what a restore of a part makes of them, and what `--keep` keeps.
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import t from '../../support/tap.ts';
import type { Place } from '../../../lib/bytes/paging/pool-content.ts';
import { Client, RaftNode } from '../../../lib/index.ts';
import { startServer } from '../../../lib/server.ts';
import { DamagedCluster } from '../../sim/support/damaged-cluster.ts';
import { adviceOf, caughtUp, leaveBehind, rotValue } from '../../sim/support/left-behind.ts';
import { changeBytes, entriesOnDisk } from '../../sim/support/log-rot.ts';
import { PagedCluster, valueOf } from '../../sim/support/paged-cluster.ts';
import { forgetReadAhead, isValueOf, rot } from '../../sim/support/rot.ts';
import { freePorts } from '../../support/free-ports.ts';
import { testDir } from '../../support/test-dir.ts';
import { CommandHost } from '../../bin/support/run-command.ts';

const host = new CommandHost();
t.teardown(() => host.close());
const dir = testDir(t);
const file = `${dir}/gaps.backup`;
const upTo = (count: number): number[] => [...Array(count).keys()];
const keyOf = (n: number): string => String(n).padStart(3, '0').padEnd(300, '-');
const textOf = ({ key }: Place): string => Buffer.from(key).toString('latin1');

const damaged = new PagedCluster(1, { options: { snapshotLogBytes: 1 << 30 } });
const old = damaged.simulation.client({ timeoutMs: 60_000 });
const flow = (client: Client) => client.workflow('flow', (_, input: Buffer) => Promise.resolve(input));
await damaged.done<unknown>([
  ...upTo(5).map((n) => old.map('values').put(`key ${n}`, valueOf(n))),
  ...upTo(150).map((n) => old.map('keys').put(keyOf(n), n)),
  ...upTo(5).map((n) => old.queue('jobs').push(valueOf(n))),
  // This value of two bytes is dropped again, so the stack begins inside its lowest slab.
  old.stack('undo').push(0),
  ...upTo(60).map((n) => old.stack('undo').push(valueOf(n), { maxSize: 60, dropOldest: true })),
  ...['a', 'b', 'c'].map((id) => flow(old).start(valueOf(1), { id })),
]);
await damaged.save(damaged.leader);
let [leaves, jobs] = [0, 0];
rot(damaged.leader, (place, { owner }) => {
  if (owner === '"queue"') return place.span !== null && ++jobs === 3;
  if (owner !== '"map"') return textOf(place) === 'undo' && place.span?.offset === 2;
  if (place.span === null) return place.height === 0 && textOf(place).startsWith('keys\0') && ++leaves === 2;
  return isValueOf(place, 'key 2') || isValueOf(place, 'b\x1finput');
});
forgetReadAhead(damaged.leader);
const saved = async (): Promise<void> => {
  const chunks: Uint8Array[] = [];
  for await (const chunk of await damaged.leader.raft!.backup()) chunks.push(Buffer.from(chunk));
  writeFileSync(file, Buffer.concat(chunks));
};
// A backup that is the first to meet the damage of a stack breaks off.
await damaged.done([saved().catch(() => undefined)], false);
await damaged.simulation.run(1000);
await damaged.done([saved()], false);

const cluster = [`127.0.0.1:${(await freePorts(1))[0]!}`];
const restored = await host.run(['restore', file, '--cluster', cluster[0]!, '--data', `${dir}/new`]);
const node = await RaftNode.start({ id: 1, cluster, dataDir: `${dir}/new/1` });
const server = await startServer({ node, listen: { port: 0 } });
const client = Client.local(node, { namespace: 'copy' });
t.teardown(async () => {
  for (const each of [client, server, node]) await each.close();
});

await t.test('inspect and a full restore say that data is missing', async (t) => {
  t.match(restored, { code: 0, stderr: /lacks data/ });
  t.match(await host.run(['inspect', file]), { code: 0, stdout: /^WITH GAPS .* \(\d+ gaps\)$/m });
  t.match(JSON.parse((await host.run(['inspect', file, '--json'])).stdout), { whole: false, gaps: Number });
});

await t.test('they name the damaged entries that a last copy lacks', async (t) => {
  const three = await new DamagedCluster(3).withValues(20);
  t.ok(rotValue(three.nodes[three.leader.id % 3]!, 3));
  const away = await leaveBehind(three);
  const [index, hit] = [...entriesOnDisk(away)].filter(([, { bodyBytes }]) => bodyBytes > 30_000).at(-2)!;
  changeBytes(away, hit.file, hit.offset + 500, hit.offset + 600, (byte) => ~byte);
  away.start();
  await caughtUp(three, away);
  const copy = `${dir}/replaced.backup`;
  writeFileSync(copy, away.storage.disk.content(adviceOf(away)!.split(' ')[0]!));

  const named = `1 damaged entry of its log (${index})`;
  t.match(await host.run(['inspect', copy]), { code: 0, stdout: `(1 gap), and ${named}` });
  const part = ['--addr', server.address, '--map', 'v', '--replace'];
  for (const args of [['--cluster', cluster[0]!, '--data', `${dir}/copy`], part])
    t.match(await host.run(['restore', copy, ...args]), { code: 0, stderr: named });
  const before = await host.run(['restore', copy, ...part, '--to', String(index - 1)]);
  t.strictSame([before.code, before.stderr.includes(named)], [0, false]);
});

await t.test('a restore of a part lists the gaps, and copies all around them', async (t) => {
  const args = ['--addr', server.address, '--namespace', 'default', '--as', 'copy', '--json'];
  const { code, stdout, stderr } = await host.run(['restore', file, ...args]);
  t.equal(code, 0, stderr);
  const { lost } = JSON.parse(stdout) as { lost: string[] };
  t.match(lost, {
    length: 5,
    0: /^map keys: the keys from "\d+-*" up to "\d+-*"$/,
    1: 'map values: the key "key 2"',
    2: /^map workflow:flow: the key "run\/b.*input", and therefore the whole run$/,
    3: /^stack undo: the lowest \d+ values$/,
    4: 'queue jobs: the job 3',
  });
  t.match(stderr, lost[1]);
  const [from, before] = Array.from(lost[0]!.matchAll(/"(.*?)"/g), ([, key]) => key!) as [string, string];
  t.strictSame(
    await Promise.all(upTo(150).map((n) => client.map('keys').get(keyOf(n)))),
    upTo(150).map((n) => (keyOf(n) >= from && keyOf(n) < before ? undefined : n)),
  );
  const numbers = (values: readonly unknown[]): unknown[] =>
    values.map((value) => value && parseInt(Buffer.from(value as Uint8Array).toString()));
  const values = await Promise.all(upTo(5).map((n) => client.map('values').get(`key ${n}`)));
  t.strictSame(numbers(values), [0, 1, undefined, 3, 4]);
  const taken = await Promise.all(upTo(5).map(() => client.queue('jobs').take()));
  t.strictSame(numbers(taken.map((job) => job?.value)), [0, 1, 3, 4, undefined]);
  const lowest = Number(/\d+/.exec(lost[3]!));
  t.ok(lowest < 60);
  t.strictSame(numbers(await client.stack('undo').popMany(60)), upTo(60).slice(lowest).reverse());
  const runs = await Promise.all(['a', 'b', 'c'].map((id) => flow(client).inspect(id)));
  t.strictSame(
    runs.map((run) => run?.state),
    ['running', undefined, 'running'],
  );
});

await t.test('an export names the gaps, and has the data around them', async (t) => {
  const { code, stderr } = await host.run(['export', `${dir}/export`, '--from', file]);
  t.equal(code, 0, stderr);
  for (const gap of [
    'the keys from',
    'the key "key 2"',
    '"undo": the lowest',
    'the job 3, which the backup lacks',
  ])
    t.match(stderr, gap);
  const text = await readFile(`${dir}/export`, 'utf8');
  t.strictSame(text.match(/(?<="name":"jobs","id":)\d/g), ['1', '2', '4', '5']);
  t.strictSame(text.match(/(?<="name":"values","key":"key )\d/g), ['0', '1', '3', '4']);
});

await t.test(
  '--keep continues pruning, and keeps each backup that has more than all later ones',
  async (t) => {
    const series = `${dir}/series`;
    mkdirSync(series);
    const names = ['01.backup', '02.backup', '03.backup.1.gaps', '04.backup.1.gaps', '05.backup.99.gaps'].map(
      (name) => `cordwood-2020-01-${name.replace('.', 'T00-00-00-000Z.')}`,
    );
    for (const name of names) writeFileSync(`${series}/${name}`, 'old');
    t.match(await host.run(['backup', series, '--keep', '2', '--addr', server.address]), {
      code: 0,
      stderr: /--keep also keeps the last complete backup/,
    });
    t.match(readdirSync(series).sort(), {
      length: 4,
      0: names[1],
      1: names[3],
      2: names[4],
      3: /\.backup\.\d+\.gaps$/,
    });
  },
);
