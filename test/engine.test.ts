// @shares-process
import { readFileSync } from 'node:fs';
import path from 'node:path';
import t from './support/tap.ts';
import { Client, collection, defineMachine, RaftNode } from '../lib/engine.ts';
import { root } from './support/root.ts';
import { testDir } from './support/test-dir.ts';

const ENGINE =
  /^(protocol\/|lib\/((core|util|bytes|log|transport|machine|backup|node|client)\/|engine\.ts|version\.ts))/;

/** Returns the source files that a module loads, at once or later. */
function loadedBy(entry: string): string[] {
  const files = new Set([entry]);
  for (const file of files) {
    const code = readFileSync(path.join(root, file), 'utf8').replace(/^ *\/?\*.*/gm, '');
    for (const [, name] of code.matchAll(
      /(?:^(?:import|export) (?!type )[^;]*from |(?<!typeof )import\()["'](\.[^"']+\.ts)["']/gm,
    ))
      files.add(path.posix.join(path.posix.dirname(file), name!));
  }
  return [...files];
}

t.test('cordwood/engine loads no data type and no server', async (t) => {
  const files = loadedBy('lib/engine.ts');
  t.ok(files.includes('lib/core/raft-core.ts') && files.includes('lib/client/client-core.ts'));
  t.strictSame(
    files.filter((file) => !ENGINE.test(file)),
    [],
  );
});

t.test('cordwood/client loads no state of a data type, and no node', async (t) => {
  const files = loadedBy('lib/client.ts');
  t.strictSame(
    files.filter((file) =>
      /^lib\/(node\/9-turns|log\/engine|server|(data|extensions)\/\w+\/(state\/.*-part|service))/.test(file),
    ),
    [],
  );
});

t.test('the engine runs a machine of its own', async (t) => {
  const machine = defineMachine({
    name: 'visits',
    version: 1,
    collections: { pages: collection<number>() },
    commands: {
      visit({ pages }, page: string) {
        pages.set(page, (pages.get(page) ?? 0) + 1);
        return pages.get(page);
      },
    },
  });
  await using node = await RaftNode.start({ id: 1, cluster: ['127.0.0.1:0'], dataDir: testDir(t), machine });
  await using client = Client.local(node);
  const visits = client.for(machine);
  t.strictSame([await visits.send('visit', '/'), await visits.send('visit', '/')], [1, 2]);
});
