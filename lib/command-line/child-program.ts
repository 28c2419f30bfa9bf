/** The programs that `cordwood lock` and `cordwood queue work` run, on every operating system. */
import { type ChildProcess, spawnSync, type SpawnOptions } from 'node:child_process';
import path from 'node:path';
import { spawn } from 'cross-spawn';

/** The exit status of a program on Windows that Ctrl-C has ended. */
const STATUS_CONTROL_C_EXIT = 0xc000013a;

/** Like Node's `spawn`, which on Windows neither finds nor runs `.cmd` files such as `npm` and all that it installs. */
export function startProgram(file: string, args: readonly string[], options: SpawnOptions): ChildProcess {
  return spawn(file, args, options);
}

/** Whether an `error` event means that the program never ran. Otherwise it could not be signalled, and still runs. */
export function hasNotStarted(child: ChildProcess): boolean {
  return child.pid === undefined;
}

/** Returns the signal that has ended a program, given the arguments of its `exit` event. */
export function endingSignal(code: number | null, signal: NodeJS.Signals | null): NodeJS.Signals | null {
  return code === STATUS_CONTROL_C_EXIT ? 'SIGINT' : signal;
}

/**
 * Sends a program a signal. Windows has none, so there the program ends at once, with its descendants: ending only the
 * cmd.exe of a `.cmd` file would leave the real program running without its lock.
 */
export function signalProgram(child: ChildProcess, signal: NodeJS.Signals): void {
  if (process.platform !== 'win32') child.kill(signal);
  else if (child.pid !== undefined && child.exitCode === null && child.signalCode === null) {
    const taskkill = path.join(process.env['SystemRoot'] ?? 'C:\\Windows', 'System32', 'taskkill.exe');
    spawnSync(taskkill, ['/pid', String(child.pid), '/t', '/f'], { stdio: 'ignore', windowsHide: true });
    child.kill();
  }
}
