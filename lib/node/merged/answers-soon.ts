import type { Runtime } from '../../util/runtime.ts';
import type { Replies } from '../loop/replies.ts';
import { HeldAnswers } from './held-answers.ts';

/**
 * Answers that are sent when the I/O that is ready has been read. If they were sent at once, a client in this process
 * that keeps asking until another node's change has arrived would prevent this node from ever reading that change.
 */
export class AnswersSoon {
  readonly #runtime: Pick<Runtime, 'defer'>;
  readonly #replies: Replies;
  readonly #answers = new HeldAnswers();
  #isDeferred = false;

  constructor(runtime: Pick<Runtime, 'defer'>, replies: Replies) {
    this.#runtime = runtime;
    this.#replies = replies;
  }

  /** Returns the buffer for new answers. */
  take(): HeldAnswers {
    if (!this.#isDeferred) {
      this.#isDeferred = true;
      this.#runtime.defer(() => {
        this.#isDeferred = false;
        this.#answers.release(this.#replies);
        this.#replies.flush();
      });
    }
    return this.#answers;
  }
}
