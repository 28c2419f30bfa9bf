// @shares-process
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { watchSpareCpu } from '../../../bin/node/spare-cpu.ts';
import t, { type Test } from '../../support/tap.ts';
import { testDir } from '../../support/test-dir.ts';

/** Watches a simulated host. `pass` lets one interval pass, of which the given percentages are not busy. */
function watchHost(t: Test) {
  const file = path.join(testDir(t), 'stat');
  const ticks = { user: 0, idle: 1e6, iowait: 0 };
  const write = (): void =>
    writeFileSync(file, `cpu  ${ticks.user} 0 0 ${ticks.idle} ${ticks.iowait} 0 0 0 0 0\n`);
  const usage = { user: 0, system: 0 };
  const reports: boolean[] = [];
  t.capture(process, 'cpuUsage', () => usage);
  const timers = t.capture(globalThis, 'setInterval', () => ({ unref: () => undefined }));
  write();
  watchSpareCpu((isSpare) => reports.push(isSpare), file);
  const sample = timers()[0]!.args[0] as () => void;
  const pass = (idle: number, iowait = 0): void => {
    ticks.user += 100 - idle - iowait;
    ticks.idle += idle;
    ticks.iowait += iowait;
    write();
    sample();
  };
  return { file, usage, reports, sample, pass };
}

t.test('each change of the load is reported once, until the process is warm', async (t) => {
  const { usage, reports, pass } = watchHost(t);
  for (const idle of [90, 30, 10, 0]) pass(idle);
  t.strictSame(reports.splice(0), [true, false]);
  pass(10, 20);
  pass(0);
  t.strictSame(reports.splice(0), [true, false], 'a core that waits for the disk is idle');
  usage.user = 60e6;
  const cleared = t.capture(globalThis, 'clearInterval');
  pass(0);
  t.strictSame([reports, cleared().length], [[true], 1]);
});

t.test('without statistics, CPU time counts as spare', async (t) => {
  const { file, reports, sample, pass } = watchHost(t);
  pass(0);
  writeFileSync(file, 'another format');
  sample();
  watchSpareCpu((isSpare) => reports.push(isSpare), `${file}-missing`);
  t.strictSame(reports, [false, true, true]);
});

t.test('the watch ends after five minutes, even if the process is idle', async (t) => {
  const { reports, pass } = watchHost(t);
  for (let i = 1; i < 600; i++) pass(0);
  t.strictSame(reports, [false]);
  pass(0);
  t.strictSame(reports, [false, true]);
});
