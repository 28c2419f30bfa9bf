import { createHash } from 'node:crypto';
import { Status } from '../../../protocol/constants.ts';
import { headerBytes, msgpackEnd } from '../../bytes/msgpack-in-place.ts';
import { TOPIC_OF } from '../../machine/abilities.ts';
import { descend } from '../../machine/router.ts';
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
  readonly #kinds = new Map<string, number>();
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

  /**
   * Takes from one queue differ in their bytes, but have one topic. So have its acks, pushes and its drop, which must go on:
   * the first two elements of a command tell them apart. BullMQ has the operation in the second.
   */
  #kindOf(bytes: Uint8Array, start: number, end: number): string {
    const { state } = this.#deps;
    const topic = state.topicOf(bytes, start, end);
    if (topic === null) return hashOf(bytes.subarray(start, end));
    const own = descend(state.machine, TOPIC_OF, bytes, start, end).start;
    const first = own + headerBytes(bytes[own]!);
    const second = msgpackEnd(bytes, first, end, 0);
    const after = second < 0 ? first : Math.max(second, msgpackEnd(bytes, second, end, 0));
    return `${topic} ${hashOf(bytes.subarray(first, after))}`;
  }
}

function hashOf(bytes: Uint8Array): string {
  return createHash('sha256').update(bytes).digest('base64');
}
