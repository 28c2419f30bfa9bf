import { type ChildProcess, fork } from 'node:child_process';
import { modulePath } from '../../../support/module-path.ts';

type Answer<From> = From | { readonly type: 'failed'; readonly message: string };

/** Another process of the test, which does what it is told and says when that is done. It ends with this process. */
export class HelperProcess<To extends { readonly type: string }, From extends { readonly type: string }> {
  readonly #child: ChildProcess;

  /** @param program the compiled file, beside this one */
  constructor(program: string) {
    this.#child = fork(modulePath(`test/cluster/chaos/ports/${program}`));
  }

  /** Resolves to the next message from the process. */
  tell(message: To): Promise<From> {
    return new Promise((resolve, reject) => {
      const onExit = (): void => reject(new Error('the process ended'));
      this.#child.once('exit', onExit);
      this.#child.once('message', (answer: Answer<From>) => {
        this.#child.off('exit', onExit);
        if (answer.type === 'failed') reject(new Error((answer as { message: string }).message));
        else resolve(answer as From);
      });
      this.#child.send(message);
    });
  }

  async end(): Promise<void> {
    if (this.#child.exitCode !== null || this.#child.signalCode !== null) return;
    const ended = new Promise((resolve) => this.#child.once('exit', resolve));
    this.#child.kill('SIGKILL');
    await ended;
  }
}
