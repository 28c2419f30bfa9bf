/**
 * Counts the JavaScript calls of one operation on three simulated nodes and their client: `npm run bench -- calls`.
 *
 * V8 must compile every function on the path of a commit, on each node and again on each new leader. Unlike a time, these
 * counts do not depend on the host. They leave out the simulator's functions.
 */
import { Session } from 'node:inspector/promises';
import { Arguments } from './support/arguments.ts';

const USAGE = `
npm run bench -- calls [options]

  --count=2000   operations for each figure
  --json         a line of JSON for each operation, in place of the table
`;
const args = new Arguments(USAGE, { count: '2000', json: '' });
const COUNT = args.number('count', 2);
/** The chunks of the build that a real node or client runs. */
const PRODUCT = /\/lib\/parts\/(?!simulation|memory-disk)/;
/** A function counts if it runs for at least this share of the operations. A push and a pop each make half of the writes. */
const MIN_SHARE = 0.4;

// V8 counts exactly only in code that it compiles afterwards.
const session = new Session();
session.connect();
await session.post('Profiler.enable');
await session.post('Profiler.startPreciseCoverage', { callCount: true, detailed: false });
const { Simulation } = await import('../lib/testing.ts');
const { builtInMachine } = await import('../lib/index.ts');

const simulation = new Simulation({
  seed: 1,
  nodes: 3,
  machine: () => builtInMachine(),
  options: { snapshotLogBytes: 1 << 30 },
});
Object.assign(simulation.conditions, { minDelayMs: 0.1, maxDelayMs: 0.1, minDiskMs: 0.2, maxDiskMs: 0.2 });
// The checkers call a node's getters after every event.
for (const node of simulation.nodes) node.check = () => undefined;
const stack = simulation.client().stack('s');
const value = Buffer.alloc(64, 'x');
await Promise.all([stack.push(value), simulation.run(2000)]);

const OPERATIONS: Readonly<Record<string, (n: number) => Promise<unknown>>> = {
  'push or pop': (n) => (n % 2 === 0 ? stack.push(value) : stack.pop()),
  top: () => stack.top(),
};

/** Returns how often each function has run, for each of `COUNT` operations that follow one another. */
async function callsOf(operation: (n: number) => Promise<unknown>): Promise<number[]> {
  await session.post('Profiler.takePreciseCoverage');
  let done = 0;
  const run = async (): Promise<void> => {
    for (; done < COUNT; done++) await operation(done);
  };
  await Promise.all([run(), simulation.until('the calls end', () => done === COUNT, 600_000)]);
  const { result } = await session.post('Profiler.takePreciseCoverage');
  return result
    .filter(({ url }) => PRODUCT.test(url))
    .flatMap(({ functions }) => functions.map(({ ranges }) => ranges[0]!.count / COUNT));
}

if (!args.flag('json')) console.log(`${'operation'.padEnd(12)}  calls  functions`);
for (const [name, operation] of Object.entries(OPERATIONS)) {
  const each = await callsOf(operation);
  const calls = Math.round(each.reduce((sum, count) => sum + count, 0));
  const functions = each.filter((count) => count >= MIN_SHARE).length;
  console.log(
    args.flag('json')
      ? JSON.stringify({ name, calls, functions })
      : `${name.padEnd(12)}${String(calls).padStart(7)}${String(functions).padStart(11)}`,
  );
}
process.exit();
