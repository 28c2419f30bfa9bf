import { createHash } from 'node:crypto';
import { Status } from '../../../protocol/constants.ts';
import type { CommonDeps } from '../common-deps.ts';

/** In election timeouts: how long commands like one that was refused are kept out of the log. */
const KEPT_OUT = 20;
const MAX_KINDS = 1000;

const REFUSAL: { readonly status: Status; readonly code: 'DATA_LOST'; readonly message: string } = {
  status: Status.refused,
  code: 'DATA_LOST',
  message:
    'a moment ago, such a command needed data that is damaged on all nodes; `cordwood explain` names it',
};

/**
 * Keeps the repeats of a command that needs lost data out of the log for a while. Each costs all nodes a rewind, so one worker
 * that polls a queue whose first job is lost would keep the cluster from serving anybody.
 */
export class LostCommands {
  readonly #deps: Pick<CommonDeps, 'options' | 'state'>;
  /** Until when each kind is kept out, the earliest first. */
  readonly #kinds = new Map<string | number, number>();
  /** How many pages were bad at the last refusal. If one has gone since, the commands may run now. */
  #badPages = 0;

  constructor(deps: Pick<CommonDeps, 'options' | 'state'>) {
    this.#deps = deps;
    const { options, state } = deps;
    state.whenRefused((command) => {
      const kind = this.#kindOf(command, 0, command.length);
      this.#kinds.delete(kind);
      if (this.#kinds.size < MAX_KINDS)
        this.#kinds.set(kind, options.runtime.now() + KEPT_OUT * options.electionTimeoutMs);
      this.#badPages = state.pager.bad.count;
    });
  }

  get isEmpty(): boolean {
    if (this.#kinds.size === 0) return true;
    const { options, state } = this.#deps;
    for (const [kind, untilMs] of this.#kinds) {
      if (options.runtime.now() < untilMs && state.pager.bad.count >= this.#badPages) break;
      this.#kinds.delete(kind);
    }
    return this.#kinds.size === 0;
  }

  objectionTo(bytes: Uint8Array, start: number, end: number): typeof REFUSAL | null {
    return this.#kinds.size > 0 && this.#kinds.has(this.#kindOf(bytes, start, end)) ? REFUSAL : null;
  }

  /** Takes from one queue differ in their bytes, but have one topic. */
  #kindOf(bytes: Uint8Array, start: number, end: number): string | number {
    return (
      this.#deps.state.topicOf(bytes, start, end) ??
      createHash('sha256').update(bytes.subarray(start, end)).digest('base64')
    );
  }
}
