// `WINDOWS_NODE=path/to/node.exe npm run test:wine`: runs the quick tests with Node for Windows, on Linux under Wine.
// Arguments choose folders or files: `npm run test:wine -- log bin/local`.
//
// This runs the real Node and libuv of Windows: its paths, named pipes, signals and child processes. The file system and
// the sockets are Wine's imitation, which allows some things that Windows refuses.
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, existsSync, mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { fileURLToPath } from 'node:url';

const root = fileURLToPath(new URL('..', import.meta.url));
const node = path.resolve(process.env.WINDOWS_NODE ?? 'node.exe');
if (!existsSync(node) || spawnSync('wine', ['--version']).status !== 0) {
  console.error('This needs Wine, and the path of node.exe in WINDOWS_NODE: see docs/internals/testing.md');
  process.exit(2);
}

const scratch = mkdtempSync(path.join(tmpdir(), 'cordwood-wine-'));
const env = {
  ...process.env,
  // A Windows of its own, so that ending all of its processes ends no others.
  WINEPREFIX: path.join(scratch, 'windows'),
  WINEPATH: `Z:${path.dirname(node)}`,
  WINEDEBUG: '-all',
  // Otherwise Wine offers to download these.
  WINEDLLOVERRIDES: 'mscoree,mshtml=',
  NODE_OPTIONS: `--require ${JSON.stringify(`Z:${path.join(root, 'tools/wine-gaps.cjs')}`)}`,
};
const endAll = () => spawnSync('wineserver', ['--kill'], { env });
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, endAll);

// Under Wine, Node cannot use a pipe of Linux as its output.
const outputFile = path.join(scratch, 'output');
const output = openSync(outputFile, 'a');
let shownBytes = 0;
function showOutput() {
  const bytes = readFileSync(outputFile);
  process.stdout.write(bytes.subarray(shownBytes));
  shownBytes = bytes.length;
}

const showing = setInterval(showOutput, 500);
try {
  // Node refuses to start on the older Windows that Wine reports by default.
  spawnSync('wine', ['winecfg', '-v', 'win10'], { env, stdio: 'ignore' });
  const args = [node, 'tools/test.mjs', '--quick', ...process.argv.slice(2)];
  const [status] = await once(
    spawn('wine', args, { cwd: root, env, stdio: ['ignore', output, output] }),
    'exit',
  );
  process.exitCode = status ?? 1;
} finally {
  clearInterval(showing);
  showOutput();
  closeSync(output);
  endAll();
  spawnSync('wineserver', ['--wait'], { env });
  rmSync(scratch, { recursive: true, force: true });
}
