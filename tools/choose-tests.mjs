// Which test files run, in which order, and which of them share a process. A test that takes more than a few seconds
// says so by its name, `x.slow.test.ts`, and is not among the quick ones. `x.soak.test.ts` keeps nodes or
// the simulator under load for minutes, and CI leaves it out.
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';

/** Whole clusters, programs and browsers take longest, so they start first: at the end, no core waits for one of them. */
const FIRST = [
  'docs',
  'cluster',
  'server/ui/browser',
  'sim',
  'package-types',
  'data/bullmq',
  'bench',
  'node/replicas',
  'log/recovery',
  'bin',
];
/** These slow tests take so long that a process with several of them would come near its time limit. */
const LONG = [
  'docs',
  'cluster',
  'server/ui/browser',
  'sim/pairs',
  'sim/seeds',
  'data/transactions/simulated',
  'node/replicas',
  'log/recovery/crash-steps',
];
/** With more, one core would be left with the last of them at the end. */
const MAX_TOGETHER = 16;
/** A test that measures the process or changes it, such as its memory or its handlers, needs one of its own. */
const USES_PROCESS =
  /\bprocess\.(?!execPath|pid|platform|nextTick|env\['\w+'\](?! \S*(?<![=!])= ))|delete process|\(process, 'worker'|globalThis|node:(v8|test|module|diagnostics_channel)/;

/** What cannot run here. Dapr needs Unix sockets, and under Wine the installed linter is the one for Linux. */
const UNSUPPORTED = [
  ...(process.platform === 'win32' ? ['dapr/lost-right', 'dapr/state-store'] : []),
  ...(process.env.WINEPREFIX && process.platform === 'win32' ? ['tools/layers'] : []),
];

/** Returns the names of all compiled tests, for example `core/log-view`. */
function allTests(root) {
  const folder = path.join(root, 'build/test');
  if (!existsSync(folder)) return [];
  return (
    readdirSync(folder, { recursive: true, encoding: 'utf8' })
      .filter((file) => file.endsWith('.test.js'))
      .map((file) => file.replaceAll(path.sep, '/').replace(/\.test\.js$/, ''))
      // What was compiled before its source was moved or deleted is still there.
      .filter((file) => existsSync(path.join(root, `test/${file}.test.ts`)))
      .filter((file) => !UNSUPPORTED.includes(file))
      .sort()
  );
}

const KIND = /\.(slow|soak)$/;
const isIn = (file, name) => file === name || file.replace(KIND, '') === name || file.startsWith(`${name}/`);
const isQuick = (file) => !KIND.test(file);

/**
 * Returns the files of each process: the quick tests (of some folders), all, the slow ones, the soaks, or those that are named.
 *
 * @throws an error that says what is wrong with the arguments
 */
export function chooseTests(root, [mode, ...names]) {
  const files = allTests(root);
  if (files.length === 0) throw new Error('the tests are not compiled yet: use npm test, which does that');
  const chosen = chosenOf(files, mode, names);
  const place = (file) => FIRST.findIndex((first) => isIn(file, first)) >>> 0;
  const isNamed = ![undefined, '--quick', '--all', '--rest', '--soaks'].includes(mode);
  const groups = isNamed ? chosen.map((file) => [file]) : grouped(root, chosen);
  return groups.sort((a, b) => place(a[0]) - place(b[0]) || b.length - a.length);
}

const codeOf = (root, file) => readFileSync(path.join(root, `build/test/${file}.test.js`), 'utf8');

/** Whether bundle-tests.mjs has run since a test was compiled. Otherwise its scripts are missing or out of date. */
export const isBundled = (root, file) => codeOf(root, file).includes('/bundled/');

/** Whether a test runs the simulator, and does not measure its process. */
export function simulates(root, file) {
  const code = codeOf(root, file);
  return (
    file.startsWith('sim/') || (/\bSimCluster\b|\bsimulate\(|\/sim\//.test(code) && !USES_PROCESS.test(code))
  );
}

/** Whether a compiled file, or one that it imports from the tests, starts other programs. */
function startsPrograms(file, seen = new Set()) {
  if (seen.has(file) || !existsSync(file)) return false;
  seen.add(file);
  const code = readFileSync(file, 'utf8');
  const imports = [...code.matchAll(/^(?:import|export) .*["'](\.[^"']+\.js)["'];$/gm)].map(
    ([, name]) => name,
  );
  return (
    code.includes('node:child_process') ||
    imports.some(
      (name) => !name.includes('/bundled/') && startsPrograms(path.resolve(file, '..', name), seen),
    )
  );
}

/** A third of a slow test's time passes until V8 has optimised the nodes. That is saved only if they run in its process. */
function mayShare(root, file) {
  if (!isBundled(root, file) || USES_PROCESS.test(codeOf(root, file))) return false;
  if (isQuick(file)) return true;
  const isLong = LONG.some((name) => isIn(file, name));
  return file.endsWith('.slow') && !isLong && !startsPrograms(path.join(root, `build/test/${file}.test.js`));
}

/** Puts tests of the same top folder together. */
function grouped(root, files) {
  const groups = [];
  const open = new Map();
  for (const file of files) {
    if (!mayShare(root, file)) {
      groups.push([file]);
      continue;
    }
    const [folder] = file.split('/');
    if (open.get(folder)?.length < (isQuick(file) ? MAX_TOGETHER : MAX_TOGETHER / 2))
      open.get(folder).push(file);
    else {
      open.set(folder, [file]);
      groups.push(open.get(folder));
    }
  }
  return groups;
}

function chosenOf(files, mode, names) {
  if (mode === undefined) return files.filter(isQuick);
  if (mode === '--quick') return (names.length === 0 ? files : named(files, names)).filter(isQuick);
  if (mode === '--all') return files;
  if (mode === '--rest') return files.filter((file) => file.endsWith('.slow'));
  if (mode === '--soaks') return files.filter((file) => file.endsWith('.soak'));
  return named(files, mode === '--one' ? names : [mode, ...names]);
}

function named(files, names) {
  if (names.length === 0) throw new Error('name a test or a folder: npm run test:one -- core/log-view');
  const found = names.flatMap((name) => {
    const wanted = name.replace(/^(\.\/)?(build\/)?test\//, '').replace(/(\.test)?\.[jt]s$|\/$/, '');
    const matching = files.filter((file) => isIn(file, wanted));
    if (matching.length > 0) return matching;
    const letters = (text) => text.replace(/[^a-z0-9]/gi, '').toLowerCase();
    const last = letters(wanted.split('/').at(-1));
    const similar = files.filter((file) => letters(file).includes(last)).slice(0, 5);
    const hint = similar.length > 0 ? `; similar: ${similar.join(', ')}` : ': names are paths below test/';
    throw new Error(`there is no test called ${wanted}${hint}`);
  });
  return [...new Set(found)];
}
