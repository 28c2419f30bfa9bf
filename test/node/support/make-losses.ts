// `node make-losses.js CHECKOUT` writes test/fixtures/losses-0.3.0.json.gz to stdout. CHECKOUT is version 0.3.0, with its tests
// compiled. What is in the repository must stay as it is.
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import type * as Library from '../../../lib/index.ts';
import type * as Damaged from '../../sim/support/damaged-cluster.ts';
import type * as Behind from '../../sim/support/left-behind.ts';
import type * as Rot from '../../sim/support/rot.ts';
import { copyAsKilled, fillStock, itemOf, saveInPages, wipe } from './damaged-directory.ts';
import { pack } from './packed-files.ts';

const checkout = path.resolve(process.argv[2]!);
const old = <T>(file: string): Promise<T> => import(`${checkout}/build/${file}.js`) as Promise<T>;
const { Client, RaftNode } = await old<typeof Library>('lib/index');
const work = fs.mkdtempSync(path.join(tmpdir(), 'losses-'));
process.chdir(work);
fs.mkdirSync('out');

type Use = (client: Library.Client, node: Library.RaftNode) => Promise<unknown>;

async function runAndKill(dataDir: string, copy: string, use: Use): Promise<void> {
  const node = await RaftNode.start({ id: 1, cluster: ['127.0.0.1:0'], dataDir });
  await node.ready();
  const client = Client.local(node);
  await use(client, node);
  copyAsKilled(dataDir, copy);
  await client.close();
  await node.close();
}

function recover(from: string, to: string): void {
  const flags = ['--cluster', '127.0.0.1:1', '--id', '1', '--data', to, '--yes', '--force'];
  execFileSync(process.execPath, [`${checkout}/dist/bin/cordwood.js`, 'recover', from, ...flags]);
}

await runAndKill('a', 'lost-page', async (client, node) => {
  await fillStock(client);
  await saveInPages(node);
  await client.admin.vacuum();
  await client.map('stock').put(itemOf(150), 'undone');
  await client.counter('kept').add(1);
});
wipe('lost-page/pages', `${itemOf(150)}!`, 12_000);
recover('lost-page', 'out/recovered-pages');
await runAndKill('lost-page', 'out/undone', (client) => client.counter('kept').get());

await runAndKill('b', 'lost-job', async (client, node) => {
  await client.queue('q').pushMany(['<body>'.padEnd(30_000), 'next']);
  await saveInPages(node);
  await client.admin.vacuum();
  await (await client.queue('q').take())!.ack();
  await client.counter('kept').add(1);
});
wipe('lost-job/pages', '<body>', 12_000);
await runAndKill('lost-job', 'out/without-values', (client) => client.counter('kept').get());

await runAndKill('c', 'lost-entries', async (client) => {
  const queue = client.queue('q');
  for (const value of ['early', '<this entry is lost>', '<this entry is lost>']) await queue.push(value);
  const id = await queue.push('cancelled');
  await queue.push('next');
  await queue.cancel(id);
  await client.counter('kept').add(1);
});
wipe('lost-entries/log', '<this entry is lost>');
recover('lost-entries', 'out/recovered-entries');

// A member saves its last copy, and the log in that file has an amendment that refuses a pop.
const { DamagedCluster, keyOf, withoutRounds } = await old<typeof Damaged>(
  'test/sim/support/damaged-cluster',
);
const { adviceOf, caughtUp, loseValue, VALUE } = await old<typeof Behind>('test/sim/support/left-behind');
const { rot } = await old<typeof Rot>('test/sim/support/rot');
withoutRounds({ teardown: () => undefined });
const cluster = new DamagedCluster(3);
const { client, nodes, simulation } = cluster;
const [away, others] = [nodes[0]!, nodes.slice(1)];
await cluster.one(client.stack('a').pushMany(Array(3).fill(Buffer.alloc(3000, 'job'))));
await cluster.withValues(20);
away.crash(true);
await simulation.run(2500);
for (const node of others) rot(node, (_, { content }) => content.layout === 'stacks');
await cluster.one(
  client
    .stack('a')
    .pop()
    .catch(() => undefined),
);
fs.writeFileSync('out/amended-index', `${cluster.leader.core.config.amendment!.index}`);
away.start();
await cluster.healed();
await cluster.one(client.map('v').put(keyOf(7), VALUE));
await cluster.churn(3);
away.crash(true);
await loseValue(cluster, others);
away.start();
await caughtUp(cluster, away);
fs.writeFileSync('out/replaced.backup', away.storage.disk.content(adviceOf(away)!.split(' ')[0]!));

process.stdout.write(pack('out'));
fs.rmSync(work, { recursive: true });
