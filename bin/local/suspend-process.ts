import { type ChildProcess, spawn } from 'node:child_process';

/**
 * Suspends a child process with SIGSTOP, and returns a function that resumes it. Call that function also if the child exits.
 *
 * A suspended node cannot notice that its supervisor was killed, and would keep its ports and its directory lock. So a
 * shell waits for the end of a pipe from this process and then resumes the node, which shuts down automatically.
 */
export function suspendProcess(child: ChildProcess): () => void {
  const watchdog = spawn('/bin/sh', ['-c', `read line; kill -CONT ${child.pid}`], {
    stdio: ['pipe', 'ignore', 'ignore'],
    detached: true,
  });
  // Pausing also works on a system without a shell.
  watchdog.on('error', () => {});
  child.kill('SIGSTOP');
  return () => {
    child.kill('SIGCONT');
    if (watchdog.pid !== undefined) watchdog.kill('SIGKILL');
  };
}
