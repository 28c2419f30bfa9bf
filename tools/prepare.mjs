// Runs as npm's `prepare` and as `npm run build`: compiles dist/ in a checkout. A packed tarball does not have this file.
//
// Nodes may run from dist/ meanwhile, and load some of it only when it is needed. So a build replaces the directory only
// when it is complete, and `npx cordwood`, for which npm also prepares the checkout, uses the last build.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  appendFileSync,
  chmodSync,
  existsSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
} from 'node:fs';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { bundleLibrary, writeEntries } from './bundle-library.mjs';
import { canBundle, embedPrograms } from './bundle.mjs';

const at = (name) => fileURLToPath(new URL(`../${name}`, import.meta.url));
const compiler = ['@typescript/native/bin/tsc', 'typescript/lib/tsc.js']
  .map((file) => at(`node_modules/${file}`))
  .find((file) => existsSync(file));
/** A production install (`npm ci --omit=dev`) lacks the types, but another package may have brought a compiler. */
const canCheck = existsSync(at('node_modules/@types/node/package.json'));
const { npm_command: command, npm_config_loglevel: logLevel } = process.env;
/** An install builds what CI has checked. Each declaration follows from its own file, so it is the same without the check. */
const declarations = ['ci', 'install', 'install-ci-test'].includes(command)
  ? '--emitDeclarationOnly --noCheck'
  : '--emitDeclarationOnly';

/** Reports progress. `npm install` hides the output of its scripts, so there it goes to the terminal itself. */
function say(text) {
  if (logLevel === 'silent') return;
  const line = `cordwood: ${text}\n`;
  process.stderr.write(line);
  if (command !== 'install' || process.stderr.isTTY) return;
  try {
    appendFileSync(process.platform === 'win32' ? '\\\\.\\CONOUT$' : '/dev/tty', `\r${line}`, { flag: 'r+' });
  } catch {
    // There is no terminal.
  }
}

/** Resolves to whether the compiler succeeded. */
async function compile(directory, flags) {
  const args = [compiler, '-p', at('tsconfig.build.json'), '--outDir', at(directory), ...flags.split(' ')];
  const [status] = await once(spawn(process.execPath, args, { cwd: at('.'), stdio: 'inherit' }), 'exit');
  return status === 0;
}

/** Removes the declarations that no entry point leads to. */
function pruneDeclarations(directory) {
  const { exports } = JSON.parse(readFileSync(at('package.json'), 'utf8'));
  const entries = Object.values(exports).flatMap(({ types }) => types ?? []);
  const needed = new Set(entries.map((entry) => at(entry.replace('./dist', directory))));
  for (const file of needed)
    for (const [, name] of readFileSync(file, 'utf8').matchAll(
      /(?:from |import ?\(?)['"](\.[^'"]+)\.[jt]s['"]/g,
    ))
      if (existsSync(path.resolve(file, '..', `${name}.d.ts`)))
        needed.add(path.resolve(file, '..', `${name}.d.ts`));
  for (const name of readdirSync(at(directory), { recursive: true })) {
    const file = path.join(at(directory), name);
    if (name.endsWith('.d.ts') && !needed.has(file)) rmSync(file);
  }
}

/** An install without development dependencies has no bundler. The compiled files work as well, but load more slowly. */
async function bundleAll(directory) {
  writeEntries(directory);
  if (!canBundle) return;
  await embedPrograms(directory);
  await bundleLibrary(directory);
}

/** Returns whether the build succeeded. Declarations keep their comments, for editors; the code does not need them. */
async function build(directory) {
  say('building (1/2): compiling');
  const code = '--noCheck --removeComments --declaration false --isolatedDeclarations false';
  if (!(await compile(directory, canCheck ? code : `${code} --types null`))) return false;
  say('building (2/2): bundling');
  const checking = canCheck ? compile(directory, declarations) : true;
  const [checked, bundled] = await Promise.allSettled([checking, bundleAll(directory)]);
  // Where both fail, the compiler has said why.
  if (checked.value === false) return false;
  for (const { status, reason } of [checked, bundled]) if (status === 'rejected') throw reason;
  if (canCheck) pruneDeclarations(directory);
  // npm does so only when it first links the command.
  chmodSync(at(`${directory}/bin/cordwood.js`), 0o755);
  return true;
}

/** npm 10 prepares a package even for `npm pack --ignore-scripts`, and would replace dist/ while another pack reads it. */
const usesLastBuild =
  command === 'exec' || (command === 'pack' && process.env.npm_config_ignore_scripts === 'true');

const isReused = usesLastBuild && existsSync(at('dist/bin/cordwood.js'));
/** A package needs its code, current and with its types. An install may continue without: dist/ may be copied in later. */
const mustBuild = command === 'pack' || command === 'publish';

if (!isReused && mustBuild && (compiler === undefined || !canCheck)) {
  process.stderr.write(
    'cordwood: cannot build the package without its development tools. Run `npm ci` first.\n',
  );
  process.exitCode = 1;
} else if (!isReused && compiler !== undefined) {
  const [made, old] = [`dist.${process.pid}.new`, `dist.${process.pid}.old`];
  try {
    if (await build(made)) {
      if (existsSync(at('dist'))) renameSync(at('dist'), at(old));
      renameSync(at(made), at('dist'));
      say('built dist/');
    } else process.exitCode = 1;
  } finally {
    for (const directory of [made, old]) rmSync(at(directory), { recursive: true, force: true });
  }
}
