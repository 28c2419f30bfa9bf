/**
 * What someone does who embeds Cordwood: packs this checkout, installs the tarball in an empty project, and runs the
 * programs of the README, and the first of docs/embedding.md, as they stand. Needs npm and its cache (or a
 * registry), and half a minute; so it is no part of `npm test`: `npm run test:embedding`.
 * With `-- --git`, it installs the last commit from a git URL instead, for which npm installs and builds a clone.
 */
import { spawnSync } from 'node:child_process';
import { lstatSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { pathToFileURL } from 'node:url';
import t from '../../support/tap.ts';
import { fences, savedAs } from '../../docs/support/fences.ts';
import { runReadmeReplicas } from '../../docs/support/readme-replicas.ts';
import { freePorts } from '../../support/free-ports.ts';
import { start } from '../../support/run-program.ts';
import { PATIENCE_MS, until } from '../../support/until.ts';
import { root } from '../../support/root.ts';

const dir = mkdtempSync(path.join(tmpdir(), 'cordwood-embed-'));
t.teardown(() => {
  rmSync(dir, { recursive: true, force: true });
});

function run(
  program: string,
  args: readonly string[],
  cwd: string,
  timeout = 120_000,
): { code: number | null; out: string; err: string } {
  // A program that does not end on its own is what this looks for.
  const { status, stdout, stderr } = spawnSync(program, args, { cwd, encoding: 'utf8', timeout });
  return { code: status, out: stdout, err: stderr };
}

/** The programs of a document that embed a node and run alone, in their order. */
function programs(document: string): string[] {
  return fences(document)
    .filter((block) => block.code.includes("from 'cordwood'") && savedAs(block) === undefined)
    .map(({ code }) => code);
}

function pack(): string {
  const packed = run('npm', ['pack', '--json', '--ignore-scripts', '--pack-destination', dir], root);
  if (packed.code !== 0) throw new Error(packed.err);
  return path.join(
    dir,
    readdirSync(dir).find((name) => name.endsWith('.tgz'))!,
  );
}

/** The limit for all files that an install adds, with the dependencies. */
const MAX_INSTALLED_MB = 21;

function megabytesIn(folder: string): number {
  const files = readdirSync(folder, { recursive: true, encoding: 'utf8' }).map((name) =>
    lstatSync(path.join(folder, name)),
  );
  return files.reduce((sum, file) => sum + (file.isFile() ? file.size : 0), 0) / 1e6;
}

/** From a git URL, npm first installs all development tools. */
const INSTALL_MS = 900_000;
// Beyond what tap grants a test by default.
const timeout = INSTALL_MS + 300_000;
t.setTimeout(timeout);

t.test('installed in an empty project', { timeout }, async (t) => {
  const source = process.argv.includes('--git') ? `git+${pathToFileURL(root).href}` : pack();
  const project = path.join(dir, 'project');
  mkdirSync(project);
  writeFileSync(
    path.join(project, 'package.json'),
    '{ "name": "empty", "private": true, "type": "module" }\n',
  );
  const args = ['install', '--prefer-offline', '--no-audit', '--no-fund', source];
  const installed = run('npm', args, project, INSTALL_MS);
  t.equal(installed.code, 0, installed.err);
  const megabytes = megabytesIn(path.join(project, 'node_modules'));
  t.ok(megabytes <= MAX_INSTALLED_MB, `it adds ${megabytes.toFixed(1)} MB, of ${MAX_INSTALLED_MB} allowed`);

  await runReadmeReplicas(t, project);
  const examples = [...programs('README.md'), ...programs('docs/embedding.md').slice(0, 1)];
  t.ok(examples.length >= 2, `${examples.length} examples`);
  for (const [i, code] of examples.entries()) {
    writeFileSync(path.join(project, `example-${i}.js`), code);
    for (const round of ['first', 'second']) {
      const { code: exit, out, err } = run(process.execPath, [`example-${i}.js`], project);
      t.equal(exit, 0, `example ${i}, ${round} run, ends on its own: ${err}`);
      t.equal(err, '', 'nothing is printed unless a logger is given');
      // What the comments promise; a second run continues from the first.
      const promised = [...code.matchAll(/console\.log\(.*\/\/ (.*)$/gm)].map((match) => match[1]!);
      if (round === 'first') t.equal(out.trim(), promised.join('\n'));
    }
  }
  const types = `import { Client, RaftNode, StackMachine, type NodeOptions } from 'cordwood';
import { startServer } from 'cordwood/server';
import { Client as Alone } from 'cordwood/client';
import { PROTOCOL_VERSION } from 'cordwood/protocol';
export const options: NodeOptions = { id: 1, cluster: [':1'], dataDir: 'd', machine: new StackMachine() };
export const all: unknown[] = [Client, RaftNode, startServer, Alone, PROTOCOL_VERSION];
`;
  writeFileSync(path.join(project, 'types.ts'), types);
  const compiler = path.join(root, 'node_modules', 'typescript', 'lib', 'tsc.js');
  const flags =
    '--noEmit --strict --module nodenext --target es2023 --lib es2023,esnext.disposable --types node';
  const typeRoots = ['--typeRoots', path.join(root, 'node_modules', '@types')];
  const checked = run(process.execPath, [compiler, ...flags.split(' '), ...typeRoots, 'types.ts'], project);
  t.equal(checked.code, 0, checked.out);
  const help = run('npx', ['--no-install', 'cordwood', '--version'], project);
  t.match(help.out, /^\d+\.\d+\.\d+\n$/);

  // The command is published in other files than the ones that the tests of this project run.
  const command = path.join(project, 'node_modules', '.bin', 'cordwood');
  const [peerPort, port] = (await freePorts(2)) as [number, number];
  for (const round of ['first', 'second']) {
    const args = ['start', '--id', '1', '--cluster', `127.0.0.1:${peerPort}`, '--port', String(port)];
    const node = start(command, args, { cwd: project });
    await until(
      () => `the node to be up: ${node.stderr()}`,
      () => node.stderr().includes('node is up'),
    );
    const at = ['--addr', `127.0.0.1:${port}`, '--timeout', `${PATIENCE_MS}ms`];
    if (round === 'first') t.equal(run(command, ['push', 'jobs', 'a', 'b', ...at], project).code, 0);
    t.equal(run(command, ['pop', 'jobs', ...at], project).out, round === 'first' ? 'b\n' : 'a\n');
    for (const file of ['', 'main.js', 'style.css'])
      t.equal(
        (await fetch(`http://127.0.0.1:${port}/ui/${file}`)).status,
        200,
        `the dashboard has /ui/${file}`,
      );
    t.match(await (await fetch(`http://127.0.0.1:${port}/metrics`)).text(), 'process_cpu_seconds_total');
    node.child.kill();
    t.equal((await node.finished).code, 0);
  }
});
