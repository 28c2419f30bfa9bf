import { spawn } from 'node:child_process';
import t from '../../support/tap.ts';
import { modulePath } from '../../support/module-path.ts';
import { traceOf } from '../support/trace-of.ts';

const MAIN = modulePath('test/sim/soak/main.ts');

/** Runs the command to its end. */
function soak(...args: readonly string[]): Promise<{ code: number | null; out: string; err: string }> {
  return new Promise((resolve, reject) => {
    const child = spawn(process.execPath, [MAIN, ...args], { stdio: ['ignore', 'pipe', 'pipe'] });
    let out = '';
    let err = '';
    child.stdout.on('data', (chunk: Buffer) => (out += chunk.toString()));
    child.stderr.on('data', (chunk: Buffer) => (err += chunk.toString()));
    child.once('error', reject);
    child.once('close', (code) => {
      resolve({ code, out, err });
    });
  });
}

t.test('new seeds until the time is over, and what they amount to', async (t) => {
  const { code, out } = await soak('--minutes', '0.02', '--from', '5', '--jobs', '1');
  t.equal(code, 0, out);
  t.match(out, /^seeds from 5 on, 1 at a time/);
  t.match(
    out,
    /\d+ core, \d+ core-repair, \d+ cluster, .*\d+ merged, .* seeds, [\d.]+ simulated hours, [\d.]+ a minute, 0 failed/,
  );
});

t.test('one seed again, with everything that happens in it', async (t) => {
  const { code, out } = await soak('--kind', 'core', '--seed', '7', '--trace');
  t.equal(code, 0);
  t.match(out, /1 → 2 {2}/);
  t.match(out, /core seed 7: nothing wrong in [\d.]+ s\n$/);
  const some = await soak('--kind', 'cluster', '--seed', '7', '--faults', '2,3', '--trace');
  t.strictSame(
    [...some.out.matchAll(/fault (\d+):/g)].map(([, number]) => number),
    ['2', '3'],
  );
});

t.test('a seed runs alone exactly as it does in a test', async (t) => {
  const { out } = await soak('--kind', 'cluster', '--seed', '7', '--trace');
  const withoutResult = (trace: string): string => trace.slice(0, trace.trimEnd().lastIndexOf('\n'));
  t.ok(withoutResult(out) === withoutResult(await traceOf('cluster', 7)));
});

t.test('without --minutes, each selected pair runs once', async (t) => {
  const pair = ['--workload', 'rate limiter', '--event', 'member replaced'];
  const { code, out } = await soak('--kind', 'pairs', ...pair, '--from', '1', '--jobs', '1');
  t.equal(code, 0, out);
  t.match(out, /: 1 pairs seeds, .* 0 failed\n$/);
});

t.test('an option that makes no sense is said in one line', async (t) => {
  t.strictSame(await soak('--kind', 'nonsense'), {
    code: 2,
    out: '',
    err: 'soak: --kind: core or core-repair or cluster or slow or histories or maps or queues or locks or merged or links or mishaps or order or time or waits or rot or full-disk or loss or pairs\n',
  });
  t.match(await soak('--seed', 'x'), { code: 2, err: 'soak: --seed: not a number: x\n' });
});
