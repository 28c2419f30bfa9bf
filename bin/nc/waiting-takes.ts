import { performance } from 'node:perf_hooks';
import type { Result } from '../../protocol/operations/operation.ts';
import type { OperationRequest } from '../../lib/operations/operation-request.ts';

type Outcome = Promise<Result | null>;

/** Consecutive takes that are identical, so that the outcome of any is valid for each. */
interface TakeGroup {
  /** Null for a take with an idempotency key, whose outcome belongs to that key. */
  readonly identity: string | null;
  /** Oldest first. */
  readonly unanswered: ((outcome: Outcome) => void)[];
  readonly unsent: (() => void)[];
}

/**
 * Makes the waiting pops or takes of one name end in the order of their lines. Replies keep that order, so a job that a later
 * line got first would not reach the worker: its lease would expire, and the earlier line would get it as well.
 *
 * The leader orders only identical commands, and not across a failover. So identical takes wait together, and each outcome goes
 * to the oldest. A different one is sent when the earlier ones have ended, with what is left of its time.
 */
export class WaitingTakes {
  /** Only the takes of the first group have been sent. */
  readonly #groups: TakeGroup[] = [];

  run(request: OperationRequest, send: (request: OperationRequest) => Outcome): Outcome {
    const { fields, idempotencyKey } = request;
    const identity = idempotencyKey === undefined ? JSON.stringify(fields) : null;
    if (identity === null || identity !== this.#groups.at(-1)?.identity)
      this.#groups.push({ identity, unanswered: [], unsent: [] });
    const group = this.#groups.at(-1)!;
    if (group === this.#groups[0]) this.#follow(send(request));
    else {
      const untilMs = performance.now() + (fields['waitMs'] as number);
      group.unsent.push(() => {
        const waitMs = Math.max(1, Math.floor(untilMs - performance.now()));
        this.#follow(send({ ...request, fields: { ...fields, waitMs } }));
      });
    }
    return new Promise((resolve) => group.unanswered.push(resolve));
  }

  #follow(outcome: Outcome): void {
    const onEnd = (): void => {
      const { unanswered } = this.#groups[0]!;
      unanswered.shift()!(outcome);
      if (unanswered.length > 0) return;
      this.#groups.shift();
      for (const send of this.#groups[0]?.unsent.splice(0) ?? []) send();
    };
    outcome.then(onEnd, onEnd);
  }
}
