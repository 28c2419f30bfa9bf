import { spawnSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import t from '../support/tap.ts';
import { freePorts } from '../support/free-ports.ts';
import { root } from '../support/root.ts';
import { PROGRAM, start } from '../support/run-program.ts';
import { until } from '../support/until.ts';
import { testDir } from '../support/test-dir.ts';

const UNITS = path.join(root, 'deploy/systemd');
const absent = spawnSync('systemd-analyze', ['--version']).error !== undefined;
const skip = absent ? 'systemd-analyze is not installed' : false;

function analyze(...args: string[]): { readonly status: number | null; readonly stdout: string } {
  const { status, stdout, stderr } = spawnSync('systemd-analyze', args, { encoding: 'utf8' });
  return { status, stdout: stdout + stderr };
}

t.test('systemd accepts the units', { skip }, async (t) => {
  const units = readdirSync(UNITS).map((file) => path.join(UNITS, file));
  t.equal(units.length, 3);
  const output = analyze('verify', '--man=no', ...units).stdout;
  // It also complains about units of this machine.
  const complaints = output.split('\n').filter((line) => /cordwood/.test(line));
  t.strictSame(complaints, []);
});

/** On the scale of `systemd-analyze security`, from 0 to 10; up to 1.9 is "OK". */
const MOST_EXPOSED = 1.5;

t.test(`the services have few rights: at most ${MOST_EXPOSED}`, { skip }, async (t) => {
  const services = readdirSync(UNITS).filter((file) => file.endsWith('.service'));
  t.equal(services.length, 2);
  for (const file of services) {
    const threshold = `--threshold=${10 * MOST_EXPOSED}`;
    const unit = path.join(UNITS, file);
    const { status, stdout } = analyze('security', '--offline=true', threshold, unit);
    t.equal(status, 0, `${file}: ${stdout.split('\n').find((line) => line.includes('Overall'))}`);
  }
});

/** Returns the system calls that a unit allows, as systemd works them out from its `SystemCallFilter` lines. */
function allowedCalls(unit: string): string[] {
  const allowed = new Set(callsOf('@default'));
  for (const line of settings(unit, 'SystemCallFilter')) {
    const isAllowed = !line.startsWith('~');
    for (const name of line.replace('~', '').split(' '))
      for (const call of callsOf(name)) {
        if (isAllowed) allowed.add(call);
        else allowed.delete(call);
      }
  }
  return [...allowed];
}

function callsOf(name: string): string[] {
  if (!name.startsWith('@')) return [name];
  const members = analyze('syscall-filter', name).stdout.split('\n').slice(1);
  const names = members.map((line) => line.trim()).filter((line) => line !== '' && !line.startsWith('#'));
  return names.flatMap(callsOf);
}

function settings(unit: string, name: string): string[] {
  const lines = readFileSync(path.join(UNITS, unit), 'utf8').split('\n');
  return lines.filter((line) => line.startsWith(`${name}=`)).map((line) => line.slice(name.length + 1));
}

const FILTERED = path.join(root, 'test/deploy/support/run-filtered.py');
const unfilterable =
  skip ||
  (spawnSync('python3', ['-c', 'import ctypes; ctypes.CDLL("libseccomp.so.2")']).status !== 0 &&
    'python3 or libseccomp is not installed');

t.test(
  'Node runs under the filter of system calls that the units make',
  { skip: unfilterable },
  async (t) => {
    const backup = allowedCalls('cordwood-backup-check.service').join();
    const filtered = ['kill', backup, process.execPath, PROGRAM, '--version'];
    const { status, signal, stderr } = spawnSync('python3', [FILTERED, ...filtered], { encoding: 'utf8' });
    t.strictSame({ status, signal, stderr }, { status: 0, signal: null, stderr: '' });

    const [peer, port] = await freePorts(2);
    const options = [
      '--id',
      '1',
      '--cluster',
      `127.0.0.1:${peer}`,
      '--port',
      `${port}`,
      '--data',
      testDir(t),
    ];
    const calls = allowedCalls('cordwood@.service').join();
    const node = start('python3', [FILTERED, 'kill', calls, process.execPath, PROGRAM, 'start', ...options]);
    let ended = false;
    void node.finished.then(() => (ended = true));
    const isReady = async (): Promise<boolean> =>
      ended || (await fetch(`http://127.0.0.1:${port}/readyz`).catch(() => null))?.ok === true;
    await until('a node that is ready', isReady);
    t.notOk(ended, node.stderr());
    const pushed = await fetch(`http://127.0.0.1:${port}/sPush`, { method: 'POST', body: 'jobs,oak' });
    t.equal((await pushed.text()).trim(), '1');
    node.child.kill('SIGTERM');
    t.equal((await node.finished).code, 0);
  },
);
