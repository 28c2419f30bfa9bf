import { type ChildProcess, spawn } from 'node:child_process';
import { closeSync, existsSync, openSync, readFileSync } from 'node:fs';
import { SUPERVISED } from '../../bin/node/environment.ts';
import { killAtExit } from './kill-at-exit.ts';

const LOG_TAIL_CHARS = 8192;

export interface Exit {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
}

/** The process of one node, which can be started repeatedly. It never outlives this process. Benchmarks and tests share it. */
export class NodeProcess {
  readonly id: number;
  readonly dataDir: string;
  /** The file to which all its processes append their output. */
  readonly logFile: string;
  #child: ChildProcess | null = null;
  #exited: Promise<Exit> = Promise.resolve({ code: null, signal: null });

  constructor(id: number, dataDir: string, logFile: string) {
    this.id = id;
    this.dataDir = dataDir;
    this.logFile = logFile;
  }

  get alive(): boolean {
    return this.#child !== null;
  }

  get pid(): number {
    if (this.#child?.pid === undefined) throw new Error(`node ${this.id} does not run`);
    return this.#child.pid;
  }

  /** Resolves with the end of the process that was started last. */
  get exited(): Promise<Exit> {
    return this.#exited;
  }

  /** Sends a signal at once. Resolves when the process has ended. */
  signal(signal: NodeJS.Signals): Promise<Exit> {
    this.#child?.kill(signal);
    return this.#exited;
  }

  /** kill -9. Resolves when the process has ended. */
  kill(): Promise<Exit> {
    return this.signal('SIGKILL');
  }

  /** The end of what the node wrote to stdout and stderr. */
  logTail(): string {
    return existsSync(this.logFile) ? readFileSync(this.logFile, 'utf8').slice(-LOG_TAIL_CHARS) : '';
  }

  /** Starts the process. It sends a message of the type `ready` once it serves. */
  protected launch(
    [program, ...args]: readonly [string, ...string[]],
    env: NodeJS.ProcessEnv,
    onMessage: (message: { readonly type?: string }) => void,
  ): void {
    if (this.alive) throw new Error(`node ${this.id} runs already`);
    const log = openSync(this.logFile, 'a');
    // The channel ties the node to this process: the node stops when the channel breaks.
    const child = spawn(program, args, {
      stdio: ['ignore', log, log, 'ipc'],
      env: { ...env, [SUPERVISED]: '1' },
    });
    closeSync(log);
    killAtExit(child);
    child.on('message', onMessage);
    this.#child = child;
    this.#exited = new Promise((resolve) => {
      child.once('exit', (code, signal) => {
        this.#child = null;
        resolve({ code, signal });
      });
    });
  }
}
