import { closeSync, openSync, readFileSync } from 'node:fs';
import { constants } from 'node:os';
import path from 'node:path';
import { clearInterval, setImmediate, setInterval, setTimeout } from 'node:timers';

export interface StopSignalEvents {
  /** Called for the first request to stop. */
  onStop(signal: NodeJS.Signals): void;
  /** Called when a user repeats the request: the process must end at once, with this exit status. Default: it exits. */
  readonly onForce?: (exitStatus: number) => void;
  /** Called for a SIGHUP that does not mean that the terminal has closed: services use it as 'reload'. */
  onReload?(): void;
}

export const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;
type StopSignal = (typeof SIGNALS)[number];

/**
 * Signals that follow the first one within this time are copies of it. A person who presses Ctrl-C again because the
 * first one seemed to do nothing is slower.
 */
const COPIES_MS = 500;

/**
 * Distinguishes the signals a process receives: a request to stop, copies of it, and a second request.
 *
 * One Ctrl-C reaches a process several times: the terminal sends SIGINT to all processes in the foreground, and npm and
 * foreman, which receive it too, forward it (foreman as SIGTERM). When a terminal closes, its shell does the same with
 * SIGHUP. So the first signal counts, and only a SIGINT or SIGTERM that arrives later than the copies counts as a
 * second request. SIGHUP never does, because a terminal closes only once.
 */
export class StopSignals {
  readonly #events: StopSignalEvents;
  readonly #hangsUp: boolean;
  readonly #copiesMs: number;
  #asked = false;
  #copiesOver = false;
  #leaveNpm: () => void = () => {};

  /** `hangsUp`: whether SIGHUP means that the terminal has closed. */
  constructor(events: StopSignalEvents, hangsUp: boolean = hasTerminal(), copiesMs: number = COPIES_MS) {
    this.#events = events;
    this.#hangsUp = hangsUp;
    this.#copiesMs = copiesMs;
  }

  listen(): void {
    for (const signal of SIGNALS) process.on(signal, this.#onSignal);
    this.#leaveNpm = whenNpmStops(() => {
      // Otherwise the signal has reached this process, too.
      if (!this.#asked) this.receive('SIGTERM');
    });
  }

  /** From now on, signals end the process, as they would without this object. */
  close(): void {
    for (const signal of SIGNALS) process.off(signal, this.#onSignal);
    this.#leaveNpm();
  }

  readonly #onSignal = (signal: NodeJS.Signals): void => {
    this.receive(signal as StopSignal);
  };

  receive(signal: StopSignal): void {
    if (signal === 'SIGHUP' && !this.#hangsUp) this.#events.onReload?.();
    else if (!this.#asked) {
      this.stopping();
      this.#events.onStop(signal);
    } else if (this.#copiesOver && signal !== 'SIGHUP')
      (this.#events.onForce ?? process.exit)(exitStatusOf(signal));
  }

  /** Called when the process is stopping for any reason: the next signal is a copy or a second request. */
  stopping(): void {
    if (this.#asked) return;
    this.#asked = true;
    // After this process has stalled, copies that arrived in time are still waiting; they are read before the immediate
    // runs.
    setTimeout(() => setImmediate(() => (this.#copiesOver = true)), this.#copiesMs).unref();
  }
}

/** Returns the exit status with which a shell reports a program that a signal has ended. */
export function exitStatusOf(signal: NodeJS.Signals): number {
  return 128 + constants.signals[signal];
}

/**
 * Ends this process as a signal without a handler does. On Windows, a process cannot send itself SIGHUP, and the other
 * signals end it with status 1, which would say that the answer is no.
 */
export function endBySignal(signal: NodeJS.Signals): void {
  if (process.platform === 'win32') process.exit(exitStatusOf(signal));
  else process.kill(process.pid, signal);
}

/**
 * Whether this process should end with its terminal. A service has none, and a process started with nohup must survive
 * its terminal.
 */
export function hasTerminal(env: NodeJS.ProcessEnv = process.env): boolean {
  // On Windows, SIGHUP is only sent when the console window closes.
  if (process.platform === 'win32') return true;
  if (isStartedWithNohup(env)) return false;
  try {
    closeSync(openSync('/dev/tty', 'r'));
    return true;
  } catch {
    return false;
  }
}

/** How often this process checks whether the shell still runs. */
const LOOK_MS = 500;

/**
 * Calls `onStop` when npm or npx, which started this command, was told to stop. npm passes SIGTERM on only to the shell
 * in which it runs the command. Some shells, such as the one of Debian, end without passing it on. The command would keep
 * running unnoticed, and a node would keep its ports.
 *
 * Any other parent may end while its children continue: that is what `cordwood local up &` at the end of a script is for.
 *
 * @returns a function that ends the watch
 */
export function whenNpmStops(onStop: () => void): () => void {
  const shell = process.ppid;
  if (isStartedWithNohup() || !isShellOfNpm(process.env['npm_lifecycle_script'], argumentsOf(shell)))
    return () => {};
  const timer = setInterval(() => {
    if (process.ppid === shell) return;
    clearInterval(timer);
    onStop();
  }, LOOK_MS);
  timer.unref();
  return () => {
    clearInterval(timer);
  };
}

/** Node undoes what nohup has set, but bash and zsh leave nohup's name in the environment. */
function isStartedWithNohup(env: NodeJS.ProcessEnv = process.env): boolean {
  return path.basename(env['_'] ?? '') === 'nohup';
}

/**
 * Whether a process with the arguments `args` is the shell in which npm runs `script`, and waits there for its commands.
 * Everything that such a command starts has `script` in its environment, too.
 */
export function isShellOfNpm(script: string | undefined, args: readonly string[]): boolean {
  const [, option, text] = args;
  if (script === undefined || script === '' || option !== '-c' || text?.startsWith(script) !== true)
    return false;
  const isInBackground = /(?<![&<>])&(?![&>])/.test(text);
  return !isInBackground;
}

/** Returns the arguments of a process, beginning with its name; none where they cannot be read, as on macOS. */
function argumentsOf(pid: number): string[] {
  try {
    return readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0');
  } catch {
    return [];
  }
}

/** Calls `remove` if the command is interrupted. Returns a function that stops this. */
export function removeOnSignal(remove: () => void): () => void {
  const onSignal = (signal: NodeJS.Signals): void => {
    remove();
    forget();
    endBySignal(signal);
  };
  const forget = (): void => {
    for (const signal of SIGNALS) process.off(signal, onSignal);
  };
  for (const signal of SIGNALS) process.on(signal, onSignal);
  return forget;
}
