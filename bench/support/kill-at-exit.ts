import type { ChildProcess } from 'node:child_process';

const running = new Set<ChildProcess>();
// Registered on import, so that the children are gone before a scratch directory is removed.
process.on('exit', () => {
  for (const child of running) child.kill('SIGKILL');
});

/** Kills `child` when this process exits, so that a run that ends badly leaves nothing behind. */
export function killAtExit(child: ChildProcess): void {
  running.add(child);
  child.once('exit', () => running.delete(child));
}
