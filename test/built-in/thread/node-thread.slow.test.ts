import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { pathToFileURL } from 'node:url';
import t from '../../support/tap.ts';
import { run } from '../../support/run-program.ts';
import { testDir } from '../../support/test-dir.ts';
import { moduleUrl } from '../../support/module-path.ts';

/** Runs in every thread, and lets the program end that of its node. */
const PRELOAD = `
import { BroadcastChannel, workerData } from 'node:worker_threads';
if (workerData?.blocking)
  new BroadcastChannel('fault').onmessage = ({ data }) => {
    if (data === 'throw') throw new Error('no luck');
    for (const held = []; ; ) held.push(new Array(100_000).fill(0.5));
  };`;

const PROGRAM = `
import { Client, RaftNode } from ${JSON.stringify(moduleUrl('lib/index.ts'))};
const faults = new BroadcastChannel('fault');
const start = () => RaftNode.start({ id: 1, cluster: ['127.0.0.1:0'], dataDir: process.argv[2], thread: true });
for (const fault of ['throw', 'fill']) {
  const node = await start();
  const client = Client.local(node, { timeoutMs: 90_000 });
  const starts = await client.counter('starts').add();
  const waiting = client.queue('empty').take({ waitMs: 90_000 }).catch(({ code }) => code);
  faults.postMessage(fault);
  const { code, message } = await new Promise((resolve) => node.onFailure(resolve));
  await node.close();
  console.log(starts, code, await waiting, node.leader, message);
}
faults.close();`;

t.test('a thread that dies is a failure of its node, which can start again', async (t) => {
  const at = (name: string): string => path.join(directory, name);
  const directory = testDir(t);
  writeFileSync(at('preload.mjs'), PRELOAD);
  writeFileSync(at('program.mjs'), PROGRAM);
  const flags = ['--max-old-space-size=128', '--import', pathToFileURL(at('preload.mjs')).href];
  const { code, stdout, stderr } = await run(process.execPath, [...flags, at('program.mjs'), at('data')]);
  t.equal(code, 0, stderr);
  t.match(stdout.trimEnd().split('\n'), [
    /^1 INTERNAL CLOSED null .*no luck$/,
    /^2 MEMORY_FULL CLOSED null .*--max-old-space-size/,
  ]);
});

/** Prints the heap limit in the node's thread. */
const REPORT = `
import { workerData } from 'node:worker_threads';
import { writeSync } from 'node:fs';
import { heapLimitBytes } from ${JSON.stringify(moduleUrl('lib/node/0-base/process-memory/memory-limits.ts'))};
if (workerData?.blocking) writeSync(1, heapLimitBytes() / 2 ** 20 + '\\n');`;

t.test("a raised --max-old-space-size is the heap limit of a node's thread", async (t) => {
  const directory = testDir(t);
  const write = (name: string, text: string): string => {
    writeFileSync(path.join(directory, name), text);
    return path.join(directory, name);
  };
  const report = ['--import', pathToFileURL(write('report.mjs', REPORT)).href];
  // This fails in a thread, which then starts again with a command line that lacks V8's flags.
  const failing = ['--require', write('failing.cjs', "process.chdir('.');")];
  const program = write(
    'program.mjs',
    `import { RaftNode } from ${JSON.stringify(moduleUrl('lib/index.ts'))};
    const node = await RaftNode.start({ id: 1, cluster: ['127.0.0.1:0'], dataDir: process.argv[2], thread: true });
    await node.close();`,
  );
  for (const preloads of [report, [...report, ...failing]]) {
    const data = path.join(directory, `data${preloads.length}`);
    const { code, stdout, stderr } = await run(process.execPath, [
      '--max-old-space-size=8192',
      ...preloads,
      program,
      data,
    ]);
    t.equal(code, 0, stderr);
    t.equal(stdout.trimEnd().split('\n').at(-1), '8192');
  }
});
