import { spawnSync } from 'node:child_process';

/**
 * Locks an open file with `flock`, for which Node has no call. The lock belongs to the open file, not to the `flock`
 * command that requests it here, and ends when this process does. Other machines that mount the same file system see it
 * if the file system passes locks on.
 *
 * `busy`: another process holds the lock; `unsupported`: the file system or the machine has no such locks.
 */
export function lockOpenFile(fd: number, mode: 'exclusive' | 'shared'): 'locked' | 'busy' | 'unsupported' {
  if (process.platform === 'win32') return 'unsupported';
  const flag = mode === 'exclusive' ? '-x' : '-s';
  try {
    const { status } = spawnSync('flock', [flag, '-n', '3'], { stdio: ['ignore', 'ignore', 'ignore', fd] });
    return status === 0 ? 'locked' : status === 1 ? 'busy' : 'unsupported';
  } catch {
    // Node's own permissions (`--permission`) may forbid starting other programs.
    return 'unsupported';
  }
}
