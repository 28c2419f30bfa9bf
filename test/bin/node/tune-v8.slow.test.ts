import { execFileSync } from 'node:child_process';
import t from '../../support/tap.ts';
import { moduleUrl } from '../../support/module-path.ts';

const TUNE_V8 = moduleUrl('bin/node/tune-v8.ts');

/** Makes many objects, of which some live on for a while, and prints how large the young generation is after that. */
const PROGRAM = `
  import { once } from 'node:events';
  import { getHeapSpaceStatistics } from 'node:v8';
  import { Worker } from 'node:worker_threads';
  import { tuneV8 } from '${TUNE_V8}';

  function churn() {
    const alive = [];
    for (let i = 0; i < 5e6; i++) alive[i % 50_000] = { i };
    console.log(getHeapSpaceStatistics().find((space) => space.space_name === 'new_space').space_size);
  }
  if (process.argv[1] === 'node') {
    tuneV8();
    churn();
    await once(new Worker('', { eval: true }), 'exit');
  }
  churn();
`;

function youngBytes(args: readonly string[] = [], NODE_OPTIONS = ''): number[] {
  const text = execFileSync(process.execPath, ['--input-type=module', '-e', PROGRAM, ...args], {
    encoding: 'utf8',
    env: { ...process.env, NODE_OPTIONS },
  });
  return text.trim().split('\n').map(Number);
}

t.test('the young generation of a node stays small, even after it has started a thread', async (t) => {
  const [usual] = youngBytes();
  const sizes = youngBytes(['node']);
  t.equal(sizes.length, 2);
  for (const size of sizes) t.ok(size <= usual! / 4, `${size} bytes, and ${usual} without the settings`);
});

t.test("an operator's size of the young generation stays in effect", async (t) => {
  const [small] = youngBytes(['node']);
  for (const size of youngBytes(['node'], '--max_semi_space_size=64'))
    t.ok(size >= 4 * small!, `${size} bytes`);
});
