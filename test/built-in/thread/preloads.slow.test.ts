import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import t from '../../support/tap.ts';
import { distDirectory } from '../../support/built.ts';
import { type Finished, start } from '../../support/run-program.ts';
import { freePorts } from '../../support/free-ports.ts';
import { testDir } from '../../support/test-dir.ts';

/** Uses every kind of thread: those of the log, snapshots, backups and JSON, and with `thread` that of the node. */
const PROGRAM = `
import { mkdirSync, readdirSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { Client, RaftNode } from 'cordwood';
import { startServer } from 'cordwood/server';
mkdirSync('backup');
const thread = process.argv[2] === 'true';
const node = await RaftNode.start({ id: 1, cluster: ['127.0.0.1:0'], dataDir: 'data', thread, backupTo: { url: 'backup' } });
await node.ready();
const server = await startServer({ node, listen: { port: 0 } });
const client = Client.local(node, { timeoutMs: 60_000 });
const owners = await Promise.all(['ann', 'bob', 'cat'].map(async (owner) => {
  const body = JSON.stringify({ value: { owner, text: 'x'.repeat(100_000) } });
  await fetch(\`http://\${server.address}/v1/stacks/\${owner}/push\`, { method: 'POST', body, headers: { 'content-type': 'application/json' } });
  return (await client.stack(owner).top()).owner;
}));
await node.takeSnapshot();
const hasBase = () => readdirSync('backup', { recursive: true }).some((name) => /bases./.test(name));
while (!hasBase()) await sleep(20);
await node.close();
console.log(owners.join(' '));
process.exit();`;

interface Run {
  /** By file name. */
  readonly files?: Record<string, string>;
  readonly flags?: readonly string[];
  readonly nodeOptions?: string;
  readonly thread?: boolean;
}

/** Runs against the built package, because only there do threads start from text. */
function runProgram(
  directory: string,
  { files, flags = [], nodeOptions = '', thread = false }: Run,
): Promise<Finished> {
  mkdirSync(path.join(directory, 'node_modules'));
  symlinkSync(path.dirname(distDirectory()), path.join(directory, 'node_modules/cordwood'), 'junction');
  for (const [name, text] of Object.entries({ 'program.mjs': PROGRAM, ...files }))
    writeFileSync(path.join(directory, name), text);
  const env = { ...process.env, NODE_OPTIONS: nodeOptions };
  return start(process.execPath, [...flags, 'program.mjs', String(thread)], { cwd: directory, env }).finished;
}

t.test('messages that others post to parentPort are not taken for answers', async (t) => {
  const agent = `
    const { parentPort } = require('node:worker_threads');
    for (const message of [null, { id: 1, kind: 'answer' }, new Uint8Array(2)]) parentPort?.postMessage(message);`;
  for (const thread of [false, true]) {
    const run = { files: { 'agent.cjs': agent }, nodeOptions: '--require ./agent.cjs', thread };
    t.match(await runProgram(testDir(t), run), { code: 0, stdout: 'ann bob cat\n' });
  }
});

const IN_THREADS = "if (!require('node:worker_threads').isMainThread)";
/** Stands for a loader: it follows the failing preload, and must still run in every thread. */
const WITNESS = `${IN_THREADS} require('node:fs').appendFileSync('threads', process.noDeprecation ? '+' : '-');`;

t.test(
  'a preload that fails in a thread is omitted there, and other preloads and options stay',
  async (t) => {
    const files = { 'my agent.cjs': `${IN_THREADS} throw new Error('no luck');`, 'witness.cjs': WITNESS };
    // A thread refuses the first two options.
    const nodeOptions =
      '--max-old-space-size=512 --title=app --no-deprecation -r "./my agent.cjs" --require=./witness.cjs';
    // The threads of the log, snapshots and JSON, or those of the node and its log. The node's thread starts the others
    // without NODE_OPTIONS.
    for (const thread of [false, true]) {
      const directory = testDir(t);
      t.match(await runProgram(directory, { files, nodeOptions, thread }), {
        code: 0,
        stdout: 'ann bob cat\n',
      });
      t.equal(readFileSync(path.join(directory, 'threads'), 'utf8'), thread ? '++' : '+++');
    }
  },
);

t.test('a preload that opens a port does not stop the node, whenever it finds the port in use', async (t) => {
  const [port] = await freePorts(1);
  const listen = `require('node:net').createServer().listen(${port}, '127.0.0.1').unref()`;
  const whenWorking = `const timer = setInterval(() => {
    if (!require('node:fs').existsSync('data/vote')) return;
    clearInterval(timer);
    ${listen};
  }, 1).unref();`;
  const runs: Run[] = [
    { files: { 'a.cjs': listen }, flags: ['--expose-gc', '--import', './a.cjs'] },
    {
      files: { 'a.cjs': `${IN_THREADS} { ${whenWorking} } else ${listen}` },
      nodeOptions: '-r ./a.cjs',
      thread: true,
    },
  ];
  for (const run of runs) t.match(await runProgram(testDir(t), run), { code: 0, stdout: 'ann bob cat\n' });
});

t.test('a start that fails even so names the preload and the remedy', async (t) => {
  // The thread fails only when it has its task, so it cannot be replaced.
  const agent = `${IN_THREADS} require('node:fs').fsyncSync = () => process.exit();`;
  for (const thread of [false, true]) {
    const run = { files: { 'agent.cjs': agent }, flags: ['--require', './agent.cjs'], thread };
    t.match(await runProgram(testDir(t), run), {
      code: 1,
      stderr: /\(--require \.\/agent\.cjs\).*isMainThread/,
    });
  }
});

t.test(
  'a preload that listens on parentPort and then waits does not stop a thread from starting',
  async (t) => {
    const agent = `
    import { parentPort } from 'node:worker_threads';
    parentPort?.on('message', () => {});
    await new Promise((resolve) => setTimeout(resolve, 50));`;
    for (const thread of [false, true]) {
      const run = { files: { 'agent.mjs': agent }, flags: ['--import', './agent.mjs'], thread };
      t.match(await runProgram(testDir(t), run), { code: 0, stdout: 'ann bob cat\n' });
    }
  },
);
