// @shares-process
import { spawnSync } from 'node:child_process';
import t from '../../support/tap.ts';
import { moduleUrl } from '../../support/module-path.ts';

/** Makes garbage until V8 has run three full collections automatically. `gc()` would skip the marking in the background. */
const PROGRAM = `
import { constants, PerformanceObserver } from 'node:perf_hooks';
import { setImmediate } from 'node:timers/promises';
import { tuneV8 } from ${JSON.stringify(moduleUrl('bin/node/tune-v8.ts'))};
tuneV8(Infinity);
let collections = 0;
new PerformanceObserver((list) => {
  for (const { detail } of list.getEntries()) if (detail.kind === constants.NODE_PERFORMANCE_GC_MAJOR) collections++;
}).observe({ type: 'gc' });
const kept = [];
for (let i = 0; collections < 3; i++) {
  kept[i % 100] = Array.from({ length: 2000 }, (_, k) => ({ k }));
  await setImmediate();
}
`;

t.test("a process with a node's V8 settings survives full garbage collections", (t) => {
  const { status, stderr } = spawnSync(process.execPath, ['--input-type=module', '-e', PROGRAM], {
    encoding: 'utf8',
  });
  t.strictSame({ status, stderr }, { status: 0, stderr: '' });
  t.end();
});

/** Prints whether this compiler has taken a function after so many calls. */
const compiling = (compiler: string, calls: number): string => `
import { tuneV8 } from ${JSON.stringify(moduleUrl('bin/node/tune-v8.ts'))};
if (process.argv[1] === 'node') tuneV8(1024);
if (process.argv[1] === 'small node') tuneV8(1023);
function lengthOf({ x, y }) {
  return Math.sqrt(x * x + y * y);
}
for (let i = 0; i < ${calls}; i++) lengthOf({ x: i, y: 1 });
console.log(%ActiveTierIs${compiler}(lengthOf));
`;

for (const [compiler, calls] of [
  ['Maglev', 150],
  ['Turbofan', 2000],
] as const)
  t.test(
    `${compiler} compiles a node's functions early, unless it has little memory or a given threshold`,
    async (t) => {
      const isCompiled = (argument: string, ...flags: string[]): string => {
        const words = [
          '--allow-natives-syntax',
          '--no-concurrent-recompilation',
          // Inlined in the loop, the function would not count its calls.
          '--no-use-osr',
          ...flags,
          '--input-type=module',
        ];
        return spawnSync(process.execPath, [...words, '-e', compiling(compiler, calls), argument], {
          encoding: 'utf8',
        }).stdout;
      };
      t.equal(isCompiled('node'), 'true\n');
      t.equal(isCompiled('small node'), 'false\n');
      t.equal(isCompiled('other program'), 'false\n');
      t.equal(isCompiled('node', '--invocation-count-for-maglev=400'), 'false\n');
    },
  );
