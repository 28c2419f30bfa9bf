import { fork } from 'node:child_process';
import { once } from 'node:events';
import { cordwood, type Finished, type Place } from '../../support/run-program.ts';
import { modulePath } from '../../support/module-path.ts';

export { PROGRAM } from '../../support/run-program.ts';
export type CommandResult = Finished;

/** Runs the command as a shell would that has no settings for it. */
export function run(
  args: readonly string[],
  { input, ...place }: Place & { readonly input?: string | Uint8Array } = {},
): Promise<CommandResult> {
  const { CORDWOOD_ADDR: _, ...inherited } = process.env;
  return cordwood(args, input, { ...place, env: { ...inherited, NO_COLOR: '1', ...place.env } });
}

/** Runs many commands, one after the other, in one other process. */
export class CommandHost {
  readonly #child = fork(modulePath('test/bin/support/command-host.ts'), { stdio: 'pipe' });
  #last: Promise<unknown> = Promise.resolve();

  /** @param isTerminal whether the command takes its input and output for a terminal */
  run(
    args: readonly string[],
    env: Readonly<Record<string, string>> = {},
    isTerminal = false,
  ): Promise<CommandResult> {
    const result = this.#last.then(async () => {
      const ended = new AbortController();
      const gone = once(this.#child, 'exit', { signal: ended.signal }).then(([code]) => {
        throw new Error(`${args.join(' ')}: ended the process that runs it, with ${String(code)}`);
      });
      try {
        this.#child.send({ args, env, isTerminal });
        const [answer] = (await Promise.race([once(this.#child, 'message'), gone])) as [CommandResult];
        return answer;
      } finally {
        gone.catch(() => {});
        ended.abort();
      }
    });
    this.#last = result.catch(() => {});
    return result;
  }

  async close(): Promise<void> {
    if (!this.#child.connected) return;
    const gone = once(this.#child, 'exit');
    this.#child.disconnect();
    await gone;
  }
}
