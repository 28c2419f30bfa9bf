import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { getPriority } from 'node:os';
import t from 'tap';

/** Prints how many threads have a lower priority than the main thread, and for each that compiles code, whether it has. */
const PROGRAM = `
import { readdirSync, readFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { getPriority } from 'node:os';
import { lowerV8Threads } from ${JSON.stringify(import.meta.resolve('../../../bin/node/v8-threads.js'))};
await readFile('/proc/self/stat');
lowerV8Threads();
const threads = readdirSync('/proc/self/task').map(Number);
const ranNs = (id) => Number(readFileSync('/proc/self/task/' + id + '/schedstat', 'utf8').split(' ')[0]);
const before = threads.map(ranNs);
let helpers = [];
for (let i = 0; helpers.length === 0; i++) {
  const hot = new Function('n', 'let sum = ' + i + '; for (let k = 0; k < n; k++) sum += k % 7; return sum;');
  for (let k = 0; k < 3000; k++) hot(100);
  helpers = threads.filter((id, at) => id !== process.pid && ranNs(id) > before[at] + 2e6);
}
const isLower = (id) => getPriority(id) > getPriority();
console.log(JSON.stringify({ lowered: threads.filter(isLower).length, helpers: helpers.map(isLower) }));
`;

const skip =
  (!existsSync('/proc/self/schedstat') || getPriority() === 19) && 'threads have no priorities to lower';

t.test("V8's compiler gets a lower priority, and no other thread does", { skip }, (t) => {
  const { stdout } = spawnSync(process.execPath, ['--input-type=module', '-e', PROGRAM], {
    encoding: 'utf8',
  });
  const { lowered, helpers } = JSON.parse(stdout) as { lowered: number; helpers: boolean[] };
  t.equal(lowered, 4);
  t.strictSame(new Set(helpers), new Set([true]));
  t.end();
});
