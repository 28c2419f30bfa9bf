import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import path from 'node:path';
import t from './support/tap.ts';
import { nodeProblem } from '../protocol/supported-node.ts';
import { root } from './support/root.ts';
import { PROGRAM } from './support/run-program.ts';

interface LockedPackage {
  version?: string;
  dev?: boolean;
  optional?: boolean;
  hasInstallScript?: boolean;
  resolved?: string;
}

interface Manifest {
  type: string;
  engines: { node: string };
  bin: Record<string, string>;
  exports: Record<string, string | { types: string; default: string }>;
  files: string[];
  allowScripts: Record<string, boolean>;
  dependencies: Record<string, string>;
  optionalDependencies: Record<string, string>;
}

const readJson = (name: string): unknown => JSON.parse(readFileSync(path.join(root, name), 'utf8'));
const manifest = readJson('package.json') as Manifest;
const lock = readJson('package-lock.json') as { packages: Record<string, LockedPackage> };

t.test('installing compiles nothing', async (t) => {
  for (const [name, entry] of Object.entries(lock.packages)) {
    if (entry.dev === true || entry.hasInstallScript !== true) continue;
    if (name === '') continue; // our own prepare
    t.equal(name, 'node_modules/bufferutil', 'only bufferutil has an install script');
    t.equal(entry.optional, true, 'and it is optional');
  }
  t.equal(manifest.allowScripts['bufferutil'], false, "bufferutil's script is denied");
  t.notOk('bufferutil' in manifest.dependencies);
  t.ok('bufferutil' in manifest.optionalDependencies);
  t.notOk(existsSync(path.join(root, 'binding.gyp')), 'nothing of our own to compile');
});

t.test('the lock names no registry', async (t) => {
  const named = Object.values(lock.packages).filter((entry) => entry.resolved !== undefined);
  t.strictSame(named, []);
});

t.test('every entry point has its source', async (t) => {
  const targets = Object.values(manifest.exports).flatMap((target) =>
    typeof target === 'string' ? [] : [target.types, target.default],
  );
  t.ok(targets.length >= 10);
  for (const target of [...targets, ...Object.values(manifest.bin)]) {
    t.match(target, /^\.\/dist\/(lib|bin)\/[\w-]+(\/index)?\.(js|d\.ts)$/);
    const source = target
      .replace('./dist/', '')
      .replace(/\.(d\.ts|js)$/, '.ts')
      .replace(/(?<!lib)\/index/, '');
    t.ok(existsSync(path.join(root, source)), `${target} is built from ${source}`);
    const published = manifest.files.some((name) => `${target}/`.startsWith(`./${name}/`));
    t.ok(published, `${target} is published`);
  }
  t.equal(manifest.exports['./package.json'], './package.json');
});

t.test('the tarball has all that its pages link to, and neither sources nor maps', async (t) => {
  const { stdout } = spawnSync('npm', ['pack', '--dry-run', '--json', '--ignore-scripts'], {
    cwd: root,
    encoding: 'utf8',
  });
  const [{ files }] = JSON.parse(stdout) as [{ files: { path: string }[] }];
  const packed = files.map((file) => file.path);
  t.strictSame(
    packed.filter((file) => /\.map$|^(lib|bin|protocol|test|tools|bench)\/.*\.ts$/.test(file)),
    [],
  );
  const chunks = packed.filter((file) => /^dist\/.*(?<!-program)\.cjs$/.test(file));
  const required = chunks.flatMap((file) =>
    [...readFileSync(path.join(root, file), 'utf8').matchAll(/\brequire\(["'](\.[^"']+)/g)].map(([, name]) =>
      path.posix.join(file, '..', name!),
    ),
  );
  t.ok(required.length > 100);
  t.strictSame(
    required.filter((file) => !packed.includes(file)),
    [],
    'no chunk needs a file that is left out',
  );
  const links = packed
    .filter((file) => file.endsWith('.md'))
    .flatMap((page) =>
      [...readFileSync(path.join(root, page), 'utf8').matchAll(/\]\(([^)\s#:]+)(?:#[^)\s]*)?\)/g)].map(
        ([, target]) => ({ page, target: path.posix.join(page, '..', target!) }),
      ),
    );
  t.ok(links.length > 1000);
  const isPacked = (target: string): boolean =>
    packed.some((file) => `${file}/`.startsWith(path.posix.join(target, '/')));
  const sourceFolders = [
    'protocol/client',
    'lib/node/2-batch-writes',
    'lib/core',
    'lib/log/thread',
    'lib/log/segments',
    'lib/node/3-apply-writes/snapshots',
  ];
  t.strictSame(
    links.filter(({ target }) => !isPacked(target)),
    sourceFolders.map((target) => ({ page: 'README.md', target })),
    'only the source links of "How it works" lead to files that are left out',
  );
});

t.test('types come before code in every export', async (t) => {
  for (const target of Object.values(manifest.exports))
    if (typeof target !== 'string') t.strictSame(Object.keys(target), ['require', 'types', 'default']);
});

t.test('an ES module, on the versions of Node that have what it needs', async (t) => {
  t.equal(manifest.type, 'module');
  t.equal(manifest.engines.node, '>=26.10.0');
  for (const version of ['26.10.0', '26.15.1', '27.0.0', '28.0.0-nightly1'])
    t.equal(nodeProblem(version), null, version);
  for (const version of ['0.12.18', '20.20.2', '24.17.0', '25.9.9', '26.3.1', '26.9.0'])
    t.match(nodeProblem(version), `Node ${version} is not supported`);
  t.equal(nodeProblem('26.5.1', false), null, 'the version that Deno claims');
});

t.test('the command says in one line that Node is too old', async (t) => {
  const old = `Object.defineProperty(process, 'versions', { value: { ...process.versions, node: '22.1.0' } });`;
  const args = ['--import', `data:text/javascript,${encodeURIComponent(old)}`, PROGRAM];
  const { status, stderr } = spawnSync(process.execPath, args, { cwd: root, encoding: 'utf8' });
  t.equal(status, 3);
  t.match(stderr, /^cordwood: Node 22\.1\.0 is not supported: [^\n]*\n$/);
});
