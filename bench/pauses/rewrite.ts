/** `npm run bench -- pauses rewrite`: the CPU time that a snapshot of changed pages takes from an embedded node's application. */
import { readFileSync } from 'node:fs';
import { Client, RaftNode } from '../../lib/index.ts';
import { Arguments } from '../support/arguments.ts';
import { fixed, hardware, spread, table } from '../support/report/report.ts';
import { scratchDirectory } from '../support/scratch-directory.ts';

const USAGE = `
npm run bench -- pauses rewrite [options]

  --keys=200000      keys of the map, each with a value of 1,000 bytes
  --percent=100,5    how many of the keys are overwritten before a snapshot
  --rounds=5         snapshots for each row, after one that warms up; the table shows medians and ranges
  --data=DIR         where the node's data goes

It needs Linux, which reports the CPU time of each thread.
`;

const args = new Arguments(USAGE, { keys: '200000', percent: '100,5', rounds: '5', data: '' });
const keys = args.number('keys', 1);
const VALUE = Buffer.alloc(1000, 'x');
/** A prime, so that consecutive puts go to distant keys. */
const STRIDE = 7919;
const PUTS_AT_ONCE = 500;
/** More log than any run writes, so that the only snapshots are the requested ones. */
const NEVER_BYTES = 2 ** 40;

const dataDir = scratchDirectory(args.text('data'));
await using node = await RaftNode.start({
  id: 1,
  cluster: ['127.0.0.1:0'],
  dataDir,
  snapshotLogBytes: NEVER_BYTES,
});
await node.ready();
await using client = Client.local(node, { timeoutMs: 600_000 });
const map = client.map('bench');
let puts = 0;

await measure(keys);
const rows: string[][] = [];
for (const percent of args.numbers('percent')) {
  const rounds: number[][] = [];
  for (let round = 0; round < args.number('rounds', 1); round++)
    rounds.push(await measure((keys * percent) / 100));
  rows.push([
    `${percent} %`,
    ...[0, 1, 2].map((i) =>
      spread(
        rounds.map((figures) => figures[i]!),
        fixed(0),
      ),
    ),
  ]);
}
const head = ['overwritten', 'main thread, CPU ms', 'all threads, CPU ms', 'MiB of pages'];
process.stdout.write(`${table(head, rows)}\n\n${hardware()}\n`);

/** Overwrites `count` keys, and resolves to what the next snapshot adds to `counters`. */
async function measure(count: number): Promise<number[]> {
  for (let left = count; left > 0; left -= PUTS_AT_ONCE) {
    const length = Math.min(left, PUTS_AT_ONCE);
    await Promise.all(Array.from({ length }, () => map.put(`key-${(puts++ * STRIDE) % keys}`, VALUE)));
  }
  const before = counters();
  await node.takeSnapshot();
  return counters().map((value, i) => value - before[i]!);
}

function counters(): number[] {
  const mainNs = Number(readFileSync(`/proc/self/task/${process.pid}/schedstat`, 'utf8').split(' ')[0]);
  const { user, system } = process.cpuUsage();
  return [mainNs / 1e6, (user + system) / 1000, node.metrics().paging!.writtenBytes / 2 ** 20];
}
