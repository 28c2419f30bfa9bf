// The time that a short-lived process takes follows from the code that it loads. These tests run the built package,
// where a module costs its whole chunk.
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { pathToFileURL } from 'node:url';
import t from '../support/tap.ts';
import { builtInMachine } from '../../lib/built-in/machine.ts';
import { startServer } from '../../lib/server.ts';
import { distDirectory } from '../support/built.ts';
import { NodeCluster } from '../support/cluster/node-cluster.ts';
import { start } from '../support/run-program.ts';
import { testDir } from '../support/test-dir.ts';

const dist = distDirectory();

const ENGINE =
  /^lib\/(core|node|log|backup|server|restore|work-health|machine\/(combined|defined)|bytes\/(keyed|paging))\//;
const STATE_MACHINE = /^lib\/(data|extensions)\/\w+\/((state|service)\/|index\.js)/;
/** Small helpers in the engine's folders that callers share with it. */
const SHARED = new Set([
  'lib/core/invariant.js',
  'lib/log/disk/descriptor-reserve.js',
  'lib/log/disk/disk-error.js',
  'lib/log/disk/ownership.js',
  'lib/log/working-directory.js',
  'lib/node/8-api/requests/internals.js',
  'lib/node/8-api/requests/requests.js',
  'lib/node/3-apply-writes/apply/apply-backlog.js',
]);
/** The client with the handles and workers of all data types. */
const WHOLE_CLIENT = 'lib/built-in/client.js';
/** Modules of Node that take milliseconds to load, and that a plain connection does not need. */
const COSTLY_BUILT_INS = ['tls', 'zlib', 'http'];

const RECORDER = `process.on('exit', () => {
  const loaded = { files: Object.keys(require.cache), builtIns: process.moduleLoadList };
  require('node:fs').writeFileSync(__dirname + '/loaded.json', JSON.stringify(loaded));
});`;

interface Loaded {
  readonly code: number | null;
  readonly output: string;
  /** The source modules in the chunks that were loaded. */
  readonly modules: readonly string[];
  readonly heavy: readonly string[];
  readonly costlyBuiltIns: readonly string[];
}

async function loadedBy(directory: string, args: readonly string[], input = ''): Promise<Loaded> {
  const recorder = path.join(directory, 'recorder.cjs');
  writeFileSync(recorder, RECORDER);
  const { child, finished } = start(process.execPath, ['--require', recorder, ...args]);
  child.stdin!.end(input);
  const { code, stdout, stderr } = await finished;
  const { files, builtIns } = JSON.parse(readFileSync(path.join(directory, 'loaded.json'), 'utf8')) as Record<
    'files' | 'builtIns',
    string[]
  >;
  // The bundler begins each module of a chunk with its name.
  const modules = files
    .filter((file) => file.startsWith(dist))
    .flatMap((file) => readFileSync(file, 'utf8').match(/(?<=^\/\/ )lib\/\S+\.js$/gm) ?? []);
  return {
    code,
    output: stdout + stderr,
    modules,
    heavy: modules.filter((name) => (ENGINE.test(name) || STATE_MACHINE.test(name)) && !SHARED.has(name)),
    costlyBuiltIns: COSTLY_BUILT_INS.filter((name) => builtIns.includes(`NativeModule ${name}`)),
  };
}

function importing(entry: string): string[] {
  return ['--input-type=module', '-e', `import '${pathToFileURL(path.join(dist, entry)).href}';`];
}

t.test('the whole library is seen to load the engine and the state machines', async (t) => {
  const { heavy } = await loadedBy(testDir(t), importing('lib/index.js'));
  for (const name of ['lib/core/raft-core.js', 'lib/data/stacks/state/stack-machine.js'])
    t.ok(heavy.includes(name), name);
});

t.test('cordwood/client loads neither', async (t) => {
  const { code, modules, heavy, costlyBuiltIns } = await loadedBy(
    testDir(t),
    importing('lib/client/index.js'),
  );
  t.strictSame({ code, heavy, costlyBuiltIns }, { code: 0, heavy: [], costlyBuiltIns: [] });
  t.ok(modules.includes(WHOLE_CLIENT));
});

t.test('a command that only calls a node loads neither', async (t) => {
  const cluster = await NodeCluster.start(t, 1, { machineOf: builtInMachine });
  await using server = await startServer({ node: await cluster.leader(), listen: { port: 0 } });
  const directory = testDir(t);
  const run = async (line: string, input?: string): Promise<Loaded> => {
    const args = [path.join(dist, 'bin/cordwood.js'), ...line.split(' '), '--addr', server.address];
    const loaded = await loadedBy(directory, args, input);
    const { code, output, heavy } = loaded;
    t.strictSame({ code, heavy }, { code: 0, heavy: [] }, line, { output });
    return loaded;
  };
  const calls: [line: string, output: RegExp, input?: string][] = [
    ['push pile oak', /^1\n$/],
    ['pop pile', /^oak\n$/],
    ['map put users ann 5', /\d/],
    ['queue push mail hello', /\d/],
    ['counter add visits', /^1\n$/],
    ['merged add likes', /1/],
    ['nc', /^1\nash\n$/, 'push pile ash\npop pile\n'],
  ];
  for (const [line, expected, input] of calls) {
    const { output, modules, costlyBuiltIns } = await run(line, input);
    t.match(output, expected, line);
    t.notOk(modules.includes(WHOLE_CLIENT), `${line} does not load the whole client`);
    t.strictSame(costlyBuiltIns, [], line);
  }
  const { modules } = await run('size pile');
  t.strictSame(
    modules.filter((name) => name.endsWith('/operations.js')),
    ['lib/data/stacks/operations.js'],
    'a stack command loads no other table',
  );
  await run('workflow start order --id first');
  t.match((await run('workflow runs order')).output, /first/, 'runs that are loaded on demand work');
  await run('lock --help');
  await run('send --help');

  // It shares some constants and texts with the engine.
  const status = await loadedBy(directory, [
    path.join(dist, 'bin/cordwood.js'),
    'status',
    '--addr',
    server.address,
  ]);
  t.equal(status.code, 0);
  t.strictSame(
    status.heavy.filter((name) => STATE_MACHINE.test(name) || name.startsWith('lib/core/')),
    [],
    'status',
  );
});
