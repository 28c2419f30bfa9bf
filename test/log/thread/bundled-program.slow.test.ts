// Threads are started from files of this package, which a bundled program leaves behind.
import { execFile } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { pathToFileURL } from 'node:url';
import { rollup } from '@rollup/wasm-node';
import type { OutputOptions } from '@rollup/wasm-node';
import t from 'tap';
import { snapshotProgram } from '../../../lib/log/thread/snapshot-program.ts';
import { freePorts } from '../../support/free-ports.ts';
import { root } from '../../support/root.ts';
import { testDir } from '../../support/test-dir.ts';

const built = path.join(root, 'build/lib');

const PROGRAM = `
import { RaftNode, StackMachine } from ${JSON.stringify(path.join(built, 'index.js'))};
const cluster = ['127.0.0.1:' + process.argv[2]];
for (const attempt of [1, 2])
  await RaftNode.start({ id: 1, cluster, dataDir: process.argv[3], machine: new StackMachine() }).then(
    (node) => node.close().then(() => console.log('works')),
    ({ code, message }) => console.log(code, message),
  );
if (process.argv[3].endsWith('data-of-none'))
  await RaftNode.start({ id: 1, cluster, dataDir: process.argv[3], thread: true }).catch(
    ({ code, message }) => console.log(code, message),
  );
`;

const dir = testDir(t, { 'program.js': PROGRAM });
const bundle = await rollup({
  input: path.join(dir, 'program.js'),
  external: (id) => !id.startsWith('.') && !path.isAbsolute(id),
  onLog: () => {},
});
t.teardown(() => bundle.close());

/** Writes the bundle with `files` beside it, and runs it. Resolves with the lines that it prints when it has ended by itself. */
async function run(
  name: string,
  files: Record<string, string>,
  output: OutputOptions = {},
): Promise<string[]> {
  const place = path.join(dir, name);
  mkdirSync(place);
  await bundle.write({ file: path.join(place, 'app.js'), format: 'es', ...output });
  for (const [file, content] of Object.entries(files)) writeFileSync(path.join(place, file), content);
  const [port] = await freePorts(1);
  const args = [path.join(place, 'app.js'), String(port), path.join(place, `data-of-${name}`)];
  return new Promise((resolve, reject) => {
    execFile(process.execPath, args, { timeout: 60_000 }, (error, stdout) => {
      if (error === null) resolve(stdout.trimEnd().split('\n'));
      else
        reject(new Error(`${error.killed === true ? 'did not end' : 'failed'}: ${stdout}`, { cause: error }));
    });
  });
}

/** A thread's file that does what that of the package does. */
function original(file: string): Record<string, string> {
  const url = pathToFileURL(path.join(built, 'log/thread', file)).href;
  return { [file]: `export { default } from ${JSON.stringify(url)};` };
}

const LOG = original('log-worker.js');
const SNAPSHOTS = original('snapshot-worker.js');
const ADVICE = "mark 'cordwood' as external";

t.test('in a bundle without the log thread, the start explains what is missing and what to do', async (t) => {
  const lines = await run('none', {});
  t.match(lines.pop(), new RegExp(`^LOG_FAILED .*node-worker.js is missing.*${ADVICE}`), 'with thread: true');
  t.equal(lines.length, 2);
  for (const line of lines) {
    t.match(line, /^LOG_FAILED /);
    t.match(line, path.join(dir, 'none', 'log-worker.js is missing'));
    t.match(line, ADVICE);
  }
});

t.test('the snapshot thread needs no file', { skip: snapshotProgram === null }, async (t) => {
  t.strictSame(await run('log-only', LOG), ['works', 'works']);
});

t.test('a bundle without import.meta.url reports the problem', async (t) => {
  const lines = await run(
    'nowhere',
    {},
    {
      plugins: [{ name: 'no-place', resolveImportMeta: () => 'undefined' }],
    },
  );
  t.equal(lines.length, 2);
  for (const line of lines)
    t.match(line, /^LOG_FAILED .*log-worker.js cannot be found .*mark 'cordwood' as external/);
});

t.test('a thread that dies during its start makes the start fail', async (t) => {
  const cases: [string, string, RegExp][] = [
    ['throws', 'throw new Error("no luck")', /^LOG_FAILED .*'log-worker'.*no luck/],
    ['exits', 'process.exit(0)', /^LOG_FAILED .*'log-worker'.*exited/],
    [
      'imports',
      'import "./left-behind.js"',
      /^LOG_FAILED .*'log-worker'.*left-behind.*mark 'cordwood' as external/,
    ],
    ['is-empty', '', /^LOG_FAILED .*'log-worker'/],
  ];
  for (const [name, content, expected] of cases) {
    const lines = await run(name, { ...SNAPSHOTS, 'log-worker.js': content });
    t.equal(lines.length, 2, name);
    for (const line of lines) t.match(line, expected);
  }
});

t.test('a bundle works if the files of the threads are beside it', async (t) => {
  t.strictSame(await run('whole', { ...LOG, ...SNAPSHOTS }), ['works', 'works']);
});
