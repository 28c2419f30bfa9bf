// Runs compiled tests in parallel: node tools/test.mjs [MODE]
//
//   (no mode)       the quick tests
//   --quick NAME…   the quick tests in these folders
//   --precommit     the quick tests and the safety list of choose-tests.mjs
//   --rest          the slow tests
//   --soaks         the soak tests, and all seeds of the slow tests that sample them
//   --all           every test, with all seeds
//   --one NAME…     these files or folders, each file in its own process
//
// Each file is started as a plain program that prints TAP, because tap's runner adds a second per file.
// docs/internals/testing.md describes the environment variables.
import { spawn } from 'node:child_process';
import { appendFileSync, writeFileSync } from 'node:fs';
import { availableParallelism, constants, setPriority } from 'node:os';
import { fileURLToPath } from 'node:url';
import { chooseTests, needsDefaultFlags } from './choose-tests.mjs';
import { countTap } from './count-tap.mjs';
import { COMPUTING_FLAGS, SIMULATION_FLAGS } from './node-flags.mjs';
import { isSimulation, scheduleTests } from './schedule-tests.mjs';
import { recordTimes } from './test-times.mjs';

const CORES = Math.max(2, availableParallelism());
/** A file that shares its process gets a line of its own if it takes this long. */
const NAMED_FROM_MS = 3_000;
/** Only what hangs is ended: on a busy computer, five nodes take several times as long. */
const TIMEOUT_S = Number(process.env.TAP_TIMEOUT || 480);
/** A simulation gets only the CPU time that the other tests leave, and a soak test takes minutes even on an idle computer. */
const LONG_TIMEOUT_S = 5 * TIMEOUT_S;
/** Time for a file to say what it was waiting for, after its timeout. */
const REPORT_GRACE_MS = 10_000;
/** tap answers SIGALRM with a list of what is still open. Windows has no such signal. */
const REPORT_SIGNAL = process.platform === 'win32' ? 'SIGKILL' : 'SIGALRM';

const root = fileURLToPath(new URL('..', import.meta.url));
const {
  TAP_FILE: tapFile,
  TEST_SHARD: shard,
  TIMES_FILE: timesFile,
  UPDATE_TIMES: updatesTimes,
  ...env
} = process.env;
if (['--all', '--soaks'].includes(process.argv[2])) env.ALL_SEEDS = '1';
// No test leaves this computer, and with further authorities each of the thousands of Node processes starts 70 ms later.
delete env.NODE_EXTRA_CA_CERTS;
// These processes then do not parse the same modules again.
env.NODE_COMPILE_CACHE ??= `${root}build/compile-cache`;

const running = new Set();

function argumentsFor(files) {
  const [file] = files;
  const program = files.length > 1 ? ['tools/together.mjs', ...files] : [`build/test/${file}.test.js`];
  if (isSimulation(file)) return [...SIMULATION_FLAGS, ...program];
  return needsDefaultFlags(root, file) ? program : [...COMPUTING_FLAGS, ...program];
}

function lowerPriority(pid) {
  try {
    setPriority(pid, constants.priority.PRIORITY_BELOW_NORMAL);
  } catch {
    // The process has already ended, or has inherited an even lower priority.
  }
}

/** Runs files in one process. Resolves to what it printed, and how it ended. */
function run(files) {
  return new Promise((resolve) => {
    const timeoutS = isSimulation(files[0]) || files[0].endsWith('.soak') ? LONG_TIMEOUT_S : TIMEOUT_S;
    const child = spawn(process.execPath, argumentsFor(files), {
      cwd: root,
      env: { ...env, TAP_TIMEOUT: String(timeoutS) },
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    running.add(child);
    if (isSimulation(files[0])) lowerPriority(child.pid);
    const output = [];
    const errors = [];
    child.stdout.on('data', (chunk) => output.push(chunk));
    child.stderr.on('data', (chunk) => errors.push(chunk));
    const timers = [
      setTimeout(() => child.kill(REPORT_SIGNAL), timeoutS * 1_000 + REPORT_GRACE_MS),
      setTimeout(() => child.kill('SIGKILL'), timeoutS * 1_000 + 2 * REPORT_GRACE_MS),
    ];
    child.on('exit', (status, signal) => {
      timers.forEach(clearTimeout);
      running.delete(child);
      // A process that the test left behind may hold the pipes open.
      const patience = setTimeout(
        () => [child.stdout, child.stderr].forEach((pipe) => pipe.destroy()),
        2_000,
      );
      child.on('close', () => {
        clearTimeout(patience);
        const text = (chunks) => Buffer.concat(chunks).toString();
        resolve({ tap: text(output), errors: text(errors), ending: signal ?? status });
      });
    });
  });
}

const total = { passed: 0, failed: 0, files: [] };
/** In seconds, by file. */
const times = new Map();

function noteTime(file, seconds) {
  times.set(file, seconds);
  if (timesFile) appendFileSync(timesFile, `${seconds.toFixed(1).padStart(7)} s  ${file}\n`);
}

async function report(files) {
  const name = files.length === 1 ? files[0] : `${files[0]} to ${files.at(-1)} (${files.length} files)`;
  const sinceMs = performance.now();
  const { tap, errors, ending } = await run(files);
  const seconds = ((performance.now() - sinceMs) / 1_000).toFixed(1);
  const { passed, ...counted } = countTap(tap);
  let { failed } = counted;
  let whole = tap;
  // A crash leaves no failed assertion behind, or only one that says "unfinished". Neither does a file that ends early.
  const hasCrashed = errors !== '' && /^ *not ok \d+ - test unfinished/m.test(tap);
  if (hasCrashed || (failed === 0 && (ending !== 0 || !/^1\.\.\d/m.test(tap)))) {
    failed++;
    // tap's last line. If something is still open, tap has reported that before.
    const isStuck = ending === REPORT_SIGNAL && /^# time=/m.test(tap);
    whole += isStuck
      ? '\nnot ok - all tests passed, but Node did not exit: see docs/internals/troubleshooting.md\n'
      : `\nnot ok - the file ended early, with ${ending}\n`;
    // As the details of that line, so that a summary of failures shows an uncaught error.
    if (errors !== '')
      whole += `  ---\n  stderr: |\n${errors.slice(-4_000).trim().replace(/^/gm, '    ')}\n  ...\n`;
  }
  total.passed += passed;
  total.failed += failed;
  const verdict = failed === 0 ? 'ok' : 'not ok';
  if (tapFile) {
    const inner = whole.replace(/^(?=.)/gm, '    ');
    appendFileSync(tapFile, `# Subtest: ${name}\n${inner}\n${verdict} - ${name}\n`);
  }
  console.log(`${verdict.padEnd(6)} ${seconds.padStart(6)} s  ${name}`);
  if (files.length === 1) noteTime(name, Number(seconds));
  else
    for (const [, file, ms] of tap.matchAll(/^(?:not )?ok \d+ - (\S+) # time=([\d.]+)ms$/gm)) {
      noteTime(file, ms / 1_000);
      if (ms >= NAMED_FROM_MS) console.log(`${(ms / 1_000).toFixed(1).padStart(13)} s    ${file}`);
    }
  if (failed > 0) {
    const blamed = files.filter((file) => tap.match(new RegExp(`^not ok \\d+ - ${file}( |$)`, 'm')));
    total.files.push(...(blamed.length > 0 ? blamed : files));
    // Without the files that passed.
    console.log(files.length === 1 ? whole : whole.replace(/^# Subtest: .*\n(?: .*\n|\n)*(?=ok )/gm, ''));
    if (files.length > 1) console.log(`to repeat: node ${argumentsFor(files).join(' ')}`);
  }
  // Warnings of a test that passed are worth a look as well.
  if (errors !== '') console.log(errors.trimEnd());
}

let queue;
try {
  queue = chooseTests(root, process.argv.slice(2), shard || undefined);
} catch (error) {
  console.error(error.message);
  process.exit(2);
}
// The tests start the command in dist/, and none of them may replace that directory while the others use it.
const { updateDist } = await import('../build/test/support/built.js');
updateDist();
env.TEST_DIST_IS_CHECKED = '1';
for (const signal of ['SIGINT', 'SIGTERM'])
  process.once(signal, () => {
    for (const child of running) child.kill(signal);
    process.exit(1);
  });
if (tapFile) writeFileSync(tapFile, 'TAP version 14\n');
await scheduleTests(queue, CORES, report);
if (updatesTimes === '1') recordTimes(root, times);
if (total.files.length > 0) console.log(`\nfailed: ${total.files.join(' ')}`);
console.log(`\n${total.passed} passed, ${total.failed} failed`);
process.exitCode = total.failed === 0 ? 0 : 1;
