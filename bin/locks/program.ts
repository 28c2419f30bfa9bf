import { type ChildProcess, spawn } from 'node:child_process';
import { constants } from 'node:os';
import { CordwoodError } from '../../protocol/errors.ts';
import { whenNpmStops } from '../terminal/stop-signals.ts';

/** How long a program has to end after the lock is lost. */
const GRACE_MS = 5000;
const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT', 'SIGUSR2'] as const;
/** Exit statuses with which shells report a program that cannot be run. */
const NOT_FOUND = 127;
const NOT_EXECUTABLE = 126;

/** A program to which this process forwards its signals. */
export class Program {
  readonly #words: readonly string[];
  readonly #stopping = new AbortController();
  #stopSignal: NodeJS.Signals = 'SIGTERM';
  #child: ChildProcess | null = null;
  readonly #leaveNpm: () => void;

  constructor(words: readonly string[]) {
    this.#words = words;
    for (const signal of SIGNALS) process.on(signal, this.#onSignal);
    this.#leaveNpm = whenNpmStops(() => {
      this.#onSignal('SIGTERM');
    });
  }

  /** Aborts when a signal arrives before the program has been started. */
  get stopped(): AbortSignal {
    return this.#stopping.signal;
  }

  get stopStatus(): number {
    return statusOf(this.#stopSignal);
  }

  close(): void {
    for (const signal of SIGNALS) process.off(signal, this.#onSignal);
    this.#leaveNpm();
  }

  /** Runs the program, and ends it if the lock is lost. Resolves to its exit status. */
  async run(env: NodeJS.ProcessEnv, lost: AbortSignal): Promise<number> {
    const [file = '', ...args] = this.#words;
    const child = spawn(file, args, { stdio: 'inherit', env: { ...process.env, ...env } });
    this.#child = child;
    let killer: NodeJS.Timeout | undefined;
    const onLost = (): void => {
      child.kill('SIGTERM');
      killer = setTimeout(() => child.kill('SIGKILL'), GRACE_MS);
    };
    lost.addEventListener('abort', onLost);
    if (lost.aborted) onLost();
    try {
      const status = await new Promise<number>((resolve, reject) => {
        child.once('error', (error: NodeJS.ErrnoException) => {
          if (child.pid !== undefined) reject(error);
          else {
            process.stderr.write(`cordwood: cannot run ${JSON.stringify(file)}: ${error.message}\n`);
            resolve(error.code === 'ENOENT' ? NOT_FOUND : NOT_EXECUTABLE);
          }
        });
        child.once('exit', (code, signal) => {
          resolve(code ?? statusOf(signal!));
        });
      });
      if (lost.aborted)
        throw new CordwoodError('CONFLICT', `${(lost.reason as Error).message}; the program was ended`);
      return status;
    } finally {
      clearTimeout(killer);
      lost.removeEventListener('abort', onLost);
      this.#child = null;
    }
  }

  readonly #onSignal = (signal: NodeJS.Signals): void => {
    // If the signal has ended npm's shell, too, that is no second request.
    if (signal !== 'SIGUSR2') this.#leaveNpm();
    if (this.#child === null) {
      this.#stopSignal = signal;
      this.#stopping.abort();
      return;
    }
    // A terminal sends these to all processes in the foreground.
    if ((signal === 'SIGINT' || signal === 'SIGQUIT') && process.stdin.isTTY) return;
    this.#child.kill(signal);
  };
}

/** Returns the exit status with which a shell reports a program that a signal has ended. */
function statusOf(signal: NodeJS.Signals): number {
  return 128 + constants.signals[signal];
}
