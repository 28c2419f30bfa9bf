import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import type { Task } from './replica.ts';

/** A process that runs `replica.ts`. It ends when the benchmark does. */
export class AppProcess {
  /** The CPU time from the start of the process to its first linearizable read. */
  startupMs = 0;
  readonly #child: ChildProcess;
  readonly #exited: Promise<unknown>;

  private constructor(dataDir: string, voters: number) {
    this.#child = fork(new URL('replica.js', import.meta.url), [dataDir, String(voters)], {
      execArgv: ['--expose-gc'],
    });
    this.#exited = once(this.#child, 'exit');
  }

  static async start(dataDir: string, voters: number): Promise<AppProcess> {
    const app = new AppProcess(dataDir, voters);
    app.startupMs = await app.#answer();
    return app;
  }

  /** Executes one task at a time. */
  run(task: Task, count = 0): Promise<number> {
    this.#child.send([task, Math.ceil(count)]);
    return this.#answer();
  }

  async kill(): Promise<void> {
    this.#child.kill('SIGKILL');
    await this.#exited;
  }

  async close(): Promise<void> {
    await this.run('close');
    await this.kill();
  }

  async #answer(): Promise<number> {
    const message = await Promise.race([once(this.#child, 'message'), this.#exited.then(() => null)]);
    if (message === null) throw new Error('a replica has exited unexpectedly');
    return message[0] as number;
  }
}
