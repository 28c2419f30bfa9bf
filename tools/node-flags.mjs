// The flags with which test.mjs starts Node. They save CPU time, which determines how long the suite takes.
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, renameSync } from 'node:fs';
import path from 'node:path';

/** Node refuses the flags that its version of V8 does not have. */
const onNode = (major, flags) => (process.versions.node.startsWith(`${major}.`) ? flags : []);

/**
 * For tests that do not measure their process. They create much short-lived garbage, and run many functions too briefly
 * for optimization to pay off. Their nodes also allocate many buffers, for which V8 would run a full collection every second.
 */
export const COMPUTING_FLAGS = [
  '--min-semi-space-size=32',
  '--initial-old-space-size=256',
  ...onNode(20, ['--interrupt-budget=600000']),
  ...onNode(24, [
    '--invocation-count-for-turbofan=30000',
    '--external-memory-accounted-in-global-limit',
    '--no-flush-bytecode',
  ]),
];

/** Simulations keep their disks in memory. */
export const SIMULATION_FLAGS = [...COMPUTING_FLAGS, ...onNode(24, ['--initial-old-space-size=512'])];

/**
 * Official builds of Node start from a snapshot of their own modules. Those of conda-forge lack it, so each of the
 * thousands of processes that the tests start would compile these modules again.
 *
 * Writes that snapshot into `directory` if this Node lacks it, and returns the flags that select it. V8 uses the compiled code
 * in a snapshot only with the same `flags`, and another version of Node cannot start with it. An existing snapshot is kept,
 * because a new one would invalidate all the code that earlier runs have cached.
 */
export function startupSnapshot(directory, flags) {
  if (process.config.variables.node_use_node_snapshot) return [];
  const digest = createHash('sha256').update(flags.join(' ')).digest('hex').slice(0, 8);
  const blob = path.join(directory, `startup-${process.version}-${digest}.blob`);
  if (!existsSync(blob)) {
    const unfinished = `${blob}.${process.pid}`;
    const building = [`--snapshot-blob=${unfinished}`, '--build-snapshot', 'node:generate_default_snapshot'];
    execFileSync(process.execPath, [...flags, ...building]);
    renameSync(unfinished, blob);
  }
  return [`--snapshot-blob=${blob}`];
}
