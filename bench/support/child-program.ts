import { type ChildProcess, fork, type ForkOptions } from 'node:child_process';
import path from 'node:path';
import type { CallRequest, CallTable, ChildMessage, WindowEdge } from './answer-calls.ts';
import { killAtExit } from './kill-at-exit.ts';

interface PendingCall {
  readonly resolve: (result: never) => void;
  readonly fail: (reason: string) => void;
}

/** A child process whose program passes `Calls` to `answerCalls`. It never outlives this process. */
export class ChildProgram<Calls extends CallTable<Calls>> {
  /** Resolves when the process has ended. */
  readonly exited: Promise<void>;
  /** Called for the program's `windowEvents`. */
  onEdge: (edge: WindowEdge) => void = () => undefined;
  readonly #name: string;
  readonly #child: ChildProcess;
  readonly #pending = new Map<number, PendingCall>();
  #lastId = 0;

  constructor(program: string | URL, options: ForkOptions = {}, args: readonly string[] = []) {
    this.#name = path.basename(String(program));
    this.#child = fork(program, args, { ...options, serialization: 'advanced' });
    killAtExit(this.#child);
    this.#child.on('message', (message: ChildMessage) => {
      if ('edge' in message) this.onEdge(message.edge);
      else {
        const call = this.#pending.get(message.id);
        this.#pending.delete(message.id);
        if ('error' in message) call?.fail(message.error);
        else call?.resolve(message.result as never);
      }
    });
    this.exited = new Promise((resolve) => {
      this.#child.once('exit', (code, signal) => {
        for (const { fail } of this.#pending.values()) fail(`its process has ended with ${signal ?? code}`);
        this.#pending.clear();
        resolve();
      });
    });
  }

  get pid(): number {
    return this.#child.pid!;
  }

  get isConnected(): boolean {
    return this.#child.connected;
  }

  /** Calls a function of the program. Rejects if it throws, or if the process ends first. Calls may overlap. */
  call<Name extends keyof Calls & string>(
    name: Name,
    ...args: Parameters<Calls[Name]>
  ): Promise<Awaited<ReturnType<Calls[Name]>>> {
    return new Promise((resolve, reject) => {
      const id = ++this.#lastId;
      const fail = (reason: string): void =>
        reject(new Error(`"${name}" of ${this.#name} failed: ${reason}`));
      this.#pending.set(id, { resolve, fail });
      this.#child.send({ id, name, args } satisfies CallRequest, (error) => {
        if (error !== null && this.#pending.delete(id)) fail(error.message);
      });
    });
  }

  /** Lets the process exit normally, so that it writes its CPU profile if it has one. */
  end(): Promise<void> {
    if (this.#child.connected) this.#child.disconnect();
    return this.exited;
  }

  kill(): Promise<void> {
    this.#child.kill('SIGKILL');
    return this.exited;
  }
}
