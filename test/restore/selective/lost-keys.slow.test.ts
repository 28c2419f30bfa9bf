// @shares-process
// From DATA_LOST and a backup to the lost keys, and what the tools say about a directory with gaps.
import { mkdirSync, writeFileSync } from 'node:fs';
import t from '../../support/tap.ts';
import type { Refilled } from '../../../lib/restore/selective/refill-map.ts';
import { Client, RaftNode } from '../../../lib/index.ts';
import { startServer } from '../../../lib/server.ts';
import { DamagedCluster } from '../../sim/support/damaged-cluster.ts';
import { PagedCluster, valueOf } from '../../sim/support/paged-cluster.ts';
import { forgetReadAhead, isValueOf, rot } from '../../sim/support/rot.ts';
import { freePorts } from '../../support/free-ports.ts';
import { testDir } from '../../support/test-dir.ts';
import { CommandHost } from '../../bin/support/run-command.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const host = new CommandHost();
t.teardown(() => host.close());
const dir = testDir(t);
const upTo = (count: number): number[] => [...Array(count).keys()];
const keyOf = (n: number): string => String(n).padStart(3, '0').padEnd(300, '-');

const damaged = new PagedCluster(1, { options: { snapshotLogBytes: 1 << 30 } });
const old = damaged.simulation.client({ timeoutMs: 60_000 });
async function backUp(name: string): Promise<string> {
  const chunks: Uint8Array[] = [];
  const read = async (): Promise<void> => {
    for await (const chunk of await damaged.leader.raft!.backup()) chunks.push(Buffer.from(chunk));
  };
  await damaged.done([read()], false);
  writeFileSync(`${dir}/${name}`, Buffer.concat(chunks));
  return `${dir}/${name}`;
}
await damaged.done<unknown>([
  ...['same', 'changed', 'deleted'].map((key) => old.map('values').put(key, valueOf(1))),
  old.map('workflow:w').put('run', 1),
  old.map('whole').put('same', valueOf(1)),
  ...upTo(150).map((n) => old.map('keys').put(keyOf(n), n)),
]);
const whole = await backUp('whole.backup');
await damaged.done<unknown>([
  old.map('values').put('changed', valueOf(2)),
  old.map('values').delete('deleted'),
  old.map('keys').delete(keyOf(149)),
]);
await damaged.save(damaged.leader);
function rotLeaf(nth: number): void {
  rot(
    damaged.leader,
    ({ height, key, span }) =>
      span === null && height === 0 && Buffer.from(key).includes('keys\0') && --nth === 0,
  );
  // The search has loaded the page, and the backup would use that good copy.
  damaged.leader.raft![INTERNALS].state.pager.maintain();
  forgetReadAhead(damaged.leader);
}
rot(damaged.leader, (place) => isValueOf(place, 'same') || isValueOf(place, 'changed'));
rotLeaf(2);
// The backup is the first to meet the damage, so the node rewinds under it.
const fewerGaps = await backUp('fewer.backup');
await damaged.save(damaged.leader);
rotLeaf(5);
const gaps = await backUp('gaps.backup');
const cluster = [`127.0.0.1:${(await freePorts(1))[0]!}`];
const dataDir = `${dir}/new/1`;
await host.run(['restore', gaps, '--cluster', cluster[0]!, '--data', `${dir}/new`]);

await t.test('inspect and recover name the gaps in a directory', async (t) => {
  for (const args of [['inspect'], ['recover', '--dry-run', '--force']]) {
    const { code, stdout } = await host.run([...args, dataDir]);
    t.equal(code, Number(args[0] === 'inspect'));
    t.match(stdout, /LACKS:? +the value of the key "changed" in the map "values"/);
    t.match(stdout, /LACKS:? +the keys from the key "\d+/);
    t.notMatch(stdout, /Nothing that was acknowledged is lost|^whole/m);
  }
});

await t.test('a node without a quorum says that its pages are not verified', async (t) => {
  const three = await new DamagedCluster(3).withValues(20);
  const { leader } = three;
  const warns = (): boolean =>
    leader.raft!.explain().findings.some(({ code }) => code === 'PAGES_UNVERIFIED');
  t.notOk(warns());
  for (const node of three.nodes) if (node !== leader) node.crash(true);
  await three.simulation.run(5000);
  t.ok(warns());
});

await t.test('restore says what a wrong directory is', async (t) => {
  mkdirSync(`${dir}/empty`);
  for (const [given, stderr] of [
    [dataDir, 'cordwood recover'],
    [`${dir}/new`, 'cordwood recover'],
    [dir, 'whole.backup'],
    [`${dir}/empty`, 'mounted'],
  ])
    t.match(await host.run(['restore', given!, '--cluster', cluster[0]!, '--data', `${dir}/no`]), {
      code: 2,
      stderr,
    });
});

await t.test('lost keys come back, and nothing else changes', async (t) => {
  const node = await RaftNode.start({ id: 1, cluster, dataDir });
  const server = await startServer({ node, listen: { port: 0 } });
  const client = Client.local(node);
  t.teardown(async () => {
    for (const each of [client, server, node]) await each.close();
  });
  const run = (...args: string[]) => host.run([...args, '--addr', server.address]);
  const refill = async (file: string): Promise<{ code: unknown; maps: Refilled[] }> => {
    const { code, stdout } = await run('restore', file, '--lost', '--json');
    return { code, ...(JSON.parse(stdout) as { maps: Refilled[] }) };
  };
  const [keys, values] = [client.map('keys'), client.map('values')];

  t.match(await run('restore', whole, '--map', 'whole', '--merge'), { code: 0, stdout: /whole: 1 key$/m });
  t.strictSame(Buffer.from((await client.map('whole').get('same')) as Uint8Array), valueOf(1));

  const lacking = { left: [/data that this backup lacks/] };
  t.match(await refill(gaps), { code: 1, maps: [lacking, lacking] });
  t.match(await run('restore', whole, '--lost', '--map', 'workflow:w'), { code: 2, stderr: '--workflow' });
  t.match(await run('explain'), { stdout: '--lost' });
  t.match(await run('discard', '--dry-run'), { stdout: /^left the value.*--lost/m });
  t.match((await refill(fewerGaps)).maps[0], { noted: 12, left: [/the keys from "024.*before the discard/] });
  const first = await refill(whole);
  t.match(first, {
    code: 1,
    maps: [{ name: 'keys' }, { exact: ['same'], left: [/"changed".*another revision/] }],
  });
  t.strictSame(Buffer.from((await values.get('same')) as Uint8Array), valueOf(1));
  await t.rejects(values.get('changed'), { code: 'DATA_LOST' });
  await values.delete('changed');

  t.match(await run('discard', '--dry-run'), { stdout: '--lost' });
  await run('discard');
  const read = (): Promise<unknown[]> => Promise.all(upTo(150).map((n) => keys.get(keyOf(n))));
  const newer = (await read()).indexOf(undefined);
  await keys.put(keyOf(newer), 'newer');
  // As if another leader had discarded one key more.
  await keys.delete(keyOf(newer - 1));
  t.match(await refill(gaps), { code: 1, maps: [{ left: [/but not at this restore point/] }] });
  t.match(await refill(whole), {
    code: 0,
    maps: [
      {
        asInBackup: { length: first.maps[0]!.noted - 1 },
        absent: { length: 1, 0: { first: keyOf(newer - 1), count: 1 } },
      },
    ],
  });
  await keys.put(keyOf(newer - 1), newer - 1);
  t.strictSame(await read(), [...upTo(149).map((n) => (n === newer ? 'newer' : n)), undefined]);
  t.strictSame([await values.get('deleted'), await values.get('changed')], [undefined, undefined]);
  await keys.delete(keyOf(newer + 1));
  t.strictSame((await refill(whole)).maps, []);
});
