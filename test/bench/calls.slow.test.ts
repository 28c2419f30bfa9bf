// A commit pays for each function on its path twice: whenever it runs, and in compiling it after each start and failover.
import path from 'node:path';
import t from '../support/tap.ts';
import { distDirectory } from '../support/built.ts';
import { run } from '../support/run-program.ts';

/** About a tenth above the counts in docs/internals/optimizations.md. Lower them when those fall. */
const CEILINGS: Record<string, { calls: number; functions: number }> = {
  'push or pop': { calls: 4400, functions: 960 },
  top: { calls: 1700, functions: 480 },
};

t.test('an operation runs no more code than it used to', async (t) => {
  const main = path.join(distDirectory(), 'bench/main.js');
  const { stdout, stderr } = await run(process.execPath, [main, 'calls', '--count=500', '--json']);
  const rows = stdout.match(/^\{.*/gm)?.map((line) => JSON.parse(line) as Record<string, never>) ?? [];
  t.strictSame(
    rows.map((row) => row['name']),
    Object.keys(CEILINGS),
    stderr,
  );
  for (const row of rows)
    for (const [what, ceiling] of Object.entries(CEILINGS[row['name']!]!)) {
      const count = Number(row[what]);
      // A count far below its ceiling may mean that the benchmark misses a chunk of the build.
      t.ok(
        count <= ceiling && count > ceiling / 2,
        `${String(row['name'])}: ${count} ${what}, of at most ${ceiling}`,
      );
    }
});
