// Runs a node and a few commands from the scripts of bundle-tests.mjs, and keeps the code that V8 compiles for them.
//
// V8 compiles a function at its first call, which is a fifth of all that a short process does. Reading compiled code takes
// time, too, so nodes and other commands each get only their own. If something fails here, tests merely start more
// slowly, and they say best what is wrong.
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';

const COMMANDS = ['push wood oak', 'queue push mail hello', 'status'];
const LIMITS = { timeout: 60_000, killSignal: 'SIGKILL' };

const PROGRAM = `import { Client, RaftNode } from './lib/index.js';
const node = await RaftNode.start({ id: 1, cluster: ['127.0.0.1:0'], dataDir: process.argv[2] });
const client = Client.local(node, { timeoutMs: 60_000 });
await client.transaction((tx) => tx.queue('mail').push('hello'));
await (await client.queue('mail').take()).ack();
await client.close();
await node.close();`;

/** Options of Node with which a process saves the code of `script` as it exits. */
function saving(script) {
  // V8 would refuse code that was saved after a change of its flags.
  const code = `import v8 from 'node:v8';
import { isMainThread } from 'node:worker_threads';
import { openBundle } from ${JSON.stringify(new URL('open-bundle.mjs', import.meta.url).href)};
v8.setFlagsFromString = () => {};
if (isMainThread) process.on('exit', () => openBundle(${JSON.stringify(script)}).saveCode());`;
  return ['--import', `data:text/javascript,${encodeURIComponent(code)}`];
}

export async function rehearse(root, { project, command }) {
  const dir = mkdtempSync(path.join(tmpdir(), 'cordwood-rehearsal-'));
  const options = { cwd: root, env: {}, ...LIMITS };
  const cordwood = [...saving(command), 'build/bundled/bin/cordwood.js'];
  const alone = ['--id', '1', '--cluster', '127.0.0.1:0', '--port', '0', '--data', path.join(dir, 'command')];
  const node = spawn(process.execPath, [...cordwood, ...alone], options);
  const ended = once(node, 'close');
  let log = '';
  const up = new Promise((resolve) => {
    node.stderr.on('data', (text) => {
      const found = /node is up.* address=(\S+) /.exec((log += String(text)));
      if (found !== null) resolve(found[1]);
    });
    void ended.then(() => resolve(null));
  });
  const program = [path.join(root, 'build/bundled/rehearsal.js'), path.join(dir, 'program')];
  writeFileSync(program[0], PROGRAM);
  const runs = [spawnSync(process.execPath, [...saving(project), ...program], options)];
  const address = await up;
  for (const line of address === null ? [] : COMMANDS)
    runs.push(spawnSync(process.execPath, [...cordwood, ...line.split(' '), '--addr', address], options));
  node.kill('SIGINT');
  await ended;
  rmSync(dir, { recursive: true, force: true });
  const failure = address === null ? log : runs.find(({ status }) => status !== 0)?.stderr;
  if (failure !== undefined) console.error(`tests will start more slowly, because of this:\n${failure}`);
}
