// What the page about tools says about `node --build-sea` and `node --permission`.
import { cpSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { build } from 'esbuild';
import t from '../support/tap.ts';
import { distDirectory } from '../support/built.ts';
import { TestCluster } from '../support/cluster/test-cluster.ts';
import { root } from '../support/root.ts';
import { PATIENCE_MS } from '../support/until.ts';
import { readDocument } from './support/fences.ts';
import { Workplace } from './support/workplace.ts';

const shown = (start: string): string =>
  new RegExp(`\`(${start}[^\`]*)\``).exec(readDocument('docs/tools.md'))![1]!;

t.test('a single executable runs a node', async (t) => {
  const place = await Workplace.open(t);
  const contents = `import { Client, RaftNode } from 'cordwood';
    (async () => {
      for (const thread of [false, true]) {
        const node = await RaftNode.start({ autopilot: true, voters: 1, dataDir: 'data', thread });
        console.log(await Client.local(node, { timeoutMs: ${PATIENCE_MS} }).counter('starts').add());
        await node.takeSnapshot();
        await node.close();
      }
    })();`;
  const outfile = path.join(place.dir, 'app.cjs');
  await build({ stdin: { contents, resolveDir: place.dir }, outfile, bundle: true, platform: 'node' });
  writeFileSync(path.join(place.dir, 'sea.json'), JSON.stringify({ main: 'app.cjs', output: 'app' }));
  t.match(await place.shell(shown('node --build-sea')), { code: 0 });
  for (const name of ['app.cjs', 'node_modules']) rmSync(path.join(place.dir, name), { recursive: true });
  t.match(await place.shell('./app'), { code: 0, stdout: /^1\n2\n$/ });
});

t.test('a client runs under the permission model with these flags, and needs each', async (t) => {
  const cluster = await TestCluster.start(t, { nodes: 1 });
  const place = await Workplace.open(t);
  // Links would lead out of the folder that may be read.
  const modules = path.join(place.dir, 'node_modules');
  rmSync(path.join(modules, 'cordwood/dist'));
  cpSync(distDirectory(), path.join(modules, 'cordwood/dist'), { recursive: true });
  cpSync(path.join(root, 'node_modules/@msgpack'), path.join(modules, '@msgpack'), { recursive: true });
  writeFileSync(
    path.join(place.dir, 'app.mjs'),
    `import { Client } from 'cordwood/client';
    await using client = await Client.connect({ addresses: ['${cluster.addresses[0]}'], timeoutMs: Number(process.argv[2]) });
    console.log(await client.stack('a').push(1));`,
  );
  const flags = shown('node --permission').replace('node --permission ', '');
  t.match(await place.shell(`node --permission ${flags} app.mjs ${PATIENCE_MS}`), { code: 0, stdout: '1\n' });
  for (const one of flags.split(' '))
    t.match(await place.shell(`node --permission ${one} app.mjs 500`), { code: 1 }, `${one} is not enough`);
});
