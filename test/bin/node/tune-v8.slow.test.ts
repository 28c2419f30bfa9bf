import { execFileSync } from 'node:child_process';
import { processLimitBytes } from '../../../lib/node/0-base/process-memory/memory-limits.ts';
import t, { type Test } from '../../support/tap.ts';
import { moduleUrl } from '../../support/module-path.ts';
import { freePorts } from '../../support/free-ports.ts';
import { PROGRAM as CORDWOOD, start } from '../../support/run-program.ts';
import { testDir } from '../../support/test-dir.ts';
import { until } from '../../support/until.ts';

const TUNE_V8 = moduleUrl('bin/node/tune-v8.ts');

/** Makes many objects, of which some live on for a while, and prints how large the young generation is after that. */
const PROGRAM = `
  import { once } from 'node:events';
  import { getHeapSpaceStatistics } from 'node:v8';
  import { Worker } from 'node:worker_threads';
  import { tuneV8 } from '${TUNE_V8}';

  function churn() {
    const alive = [];
    for (let i = 0; i < 5e6; i++) alive[i % 50_000] = { i };
    console.log(getHeapSpaceStatistics().find((space) => space.space_name === 'new_space').space_size);
  }
  if (process.argv[1] === 'node') {
    tuneV8(Infinity);
    churn();
    await once(new Worker('', { eval: true }), 'exit');
  }
  churn();
`;

function youngBytes(args: readonly string[] = [], NODE_OPTIONS = ''): number[] {
  const text = execFileSync(process.execPath, ['--input-type=module', '-e', PROGRAM, ...args], {
    encoding: 'utf8',
    env: { ...process.env, NODE_OPTIONS },
  });
  return text.trim().split('\n').map(Number);
}

t.test('the young generation of a node stays small, even after it has started a thread', async (t) => {
  const [usual] = youngBytes();
  const sizes = youngBytes(['node']);
  t.equal(sizes.length, 2);
  for (const size of sizes) t.ok(size <= usual! / 4, `${size} bytes, and ${usual} without the settings`);
});

t.test("an operator's size of the young generation stays in effect", async (t) => {
  const [small] = youngBytes(['node']);
  for (const size of youngBytes(['node'], '--max_semi_space_size=64'))
    t.ok(size >= 4 * small!, `${size} bytes`);
});

const PRINT_YOUNG = `data:text/javascript,${encodeURIComponent(`
  import { getHeapSpaceStatistics } from 'node:v8';
  process.on('SIGUSR2', () => {
    const alive = [];
    for (let i = 0; i < 5e6; i++) alive[i % 50_000] = { i };
    console.log(getHeapSpaceStatistics().find((space) => space.space_name === 'new_space').space_size / 2 ** 20);
  });`)}`;

/** Starts a node, lets it allocate many objects, and returns the size of its young generation in MiB. */
async function youngMibOfNode(t: Test, args: readonly string[], flags: readonly string[] = []) {
  const [peerPort, port] = await freePorts(2);
  const data = testDir(t);
  const own = ['--id=1', `--cluster=127.0.0.1:${peerPort}`, `--port=${port}`, `--data=${data}/1`];
  const words = [...flags, `--import=${PRINT_YOUNG}`, CORDWOOD, ...own, ...args];
  const node = start(process.execPath, words, { env: { ...process.env, NODE_OPTIONS: '' } });
  try {
    await until(node.stderr, () => node.stderr().includes('node is up'));
    node.child.kill('SIGUSR2');
    return Number(await until('the size', () => node.stdout().endsWith('\n') && node.stdout()));
  } finally {
    node.child.kill('SIGKILL');
    await node.finished;
  }
}

const skip = process.platform === 'win32' && 'the test sends a signal';
const skipLarge = skip || (processLimitBytes() < 2 ** 30 && 'V8 allows this host no larger young generation');

t.test('a node with little memory has the young generation of a small container', { skip }, async (t) => {
  const mib = await youngMibOfNode(t, ['--max-memory-mb=512']);
  t.ok(mib <= 8, `${mib} MiB`);
});

t.test('a node with 1 GiB has a larger young generation', { skip: skipLarge }, async (t) => {
  const mib = await youngMibOfNode(t, ['--max-memory-mb=1024']);
  t.ok(mib > 8, `${mib} MiB`);
});

t.test("an operator's size of the young generation also applies with little memory", { skip }, async (t) => {
  const mib = await youngMibOfNode(t, ['--max-memory-mb=256'], ['--max-semi-space-size=64']);
  t.ok(mib > 16, `${mib} MiB`);
});
