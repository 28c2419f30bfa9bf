// A leader whose page files are read slowly, or not at all, in real processes.
import assert from 'node:assert/strict';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import t from '../support/tap.ts';
import type { Overview } from '../../lib/server/overview/overview.ts';
import { TestCluster } from '../support/cluster/test-cluster.ts';
import { testDir } from '../support/test-dir.ts';
import { until } from '../support/until.ts';

const COUNT = 240;
const valueOf = (n: number): Buffer => Buffer.alloc(200_000, `${n} `);
/** While a data directory has a neighbour `.delay`, each read of its page files takes the milliseconds in that file. */
const SICK_DISK = `
const fs = require('node:fs');
const { openSync, readSync } = fs;
const delayFiles = new Map();
fs.openSync = (path, ...rest) => {
  const fd = openSync(path, ...rest);
  delayFiles.set(fd, /\\.pages$/.test(path) ? path.replace(/.pages.\\d+\\.pages$/, '.delay') : null);
  return fd;
};
fs.readSync = (fd, ...rest) => {
  const file = delayFiles.get(fd);
  if (file && fs.existsSync(file))
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, Number(fs.readFileSync(file, 'utf8')));
  return readSync(fd, ...rest);
};`;

t.setTimeout(480_000);
t.test('a sick disk costs one node, and metrics show the data on disk and the misses', async (t) => {
  t.setTimeout(480_000);
  const preload = `${testDir(t)}/sick-disk.cjs`;
  writeFileSync(preload, SICK_DISK);
  process.env['NODE_OPTIONS'] = `--require ${JSON.stringify(preload)}`;
  const cluster = await TestCluster.start(t, {
    args: ['--max-memory-mb', '200', '--election-timeout-ms', '1000'],
  });
  const map = (await cluster.client({ timeoutMs: 300_000 })).map('m');
  for (let n = 0; n < COUNT; n++) await map.put(`${n}`, valueOf(n));
  let next = 0;
  const readOn = async (): Promise<void> => {
    const n = next++ % COUNT;
    assert.ok(valueOf(n).equals((await map.get(`${n}`)) as Buffer), `value ${n}`);
  };
  while (next < COUNT) await readOn();

  const slow = await cluster.leader();
  const metrics = await (await fetch(`${slow.url}/metrics`)).text();
  const metric = (name: string): number =>
    Number(new RegExp(`^cordwood_${name}\\S* (.*)`, 'm').exec(metrics)![1]);
  t.ok(metric('cache_bytes') > 0 && metric('cache_limit_bytes') < 30e6);
  t.ok(metric('page_live_bytes') > 20e6 && metric('page_file_bytes') >= metric('page_live_bytes'));
  t.ok(metric('cache_misses_total') > COUNT / 2 && metric('page_reads_total') > COUNT / 2);
  const { nodes } = (await (await fetch(`${slow.url}/v1/overview`)).json()) as Overview;
  const { pagedBytes, cacheBytes, cacheMisses } = nodes.find(({ id }) => id === slow.id)!.paging!;
  t.ok(
    pagedBytes > 20e6 && cacheBytes > 0 && cacheMisses > COUNT / 2,
    'so does the overview for the dashboard',
  );

  // Too short for an election, or for a stall of its own.
  writeFileSync(`${slow.dataDir}.delay`, '60');
  while ((await slow.status())?.role === 'leader') await readOn();
  t.match(readFileSync(slow.logFile, 'utf8'), /is transferring leadership: its disk reads are slow/);
  rmSync(`${slow.dataDir}.delay`);

  const hung = await until('a new leader', async () => {
    const leader = await cluster.leader();
    return leader !== slow && leader;
  });
  // Longer than the node waits. A process cannot end while one of its threads is in a read.
  writeFileSync(`${hung.dataDir}.delay`, '15000');
  for (let i = 0; i < COUNT; i++) await readOn();
  await map.put('after', 1);
  await until('the node to give up', () =>
    /has not responded for 10000 ms/.test(readFileSync(hung.logFile, 'utf8')),
  );
  rmSync(`${hung.dataDir}.delay`);
  t.not((await hung.exited).code, 0);
  hung.start();
  await cluster.converged();
});
