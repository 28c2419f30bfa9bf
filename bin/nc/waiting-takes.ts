import { performance } from 'node:perf_hooks';
import type { Result } from '../../protocol/operations/operation.ts';
import type { OperationRequest } from '../../lib/operations/operation-request.ts';

type Outcome = Promise<Result | null>;

/** Bounds what leaves the cluster before the reader of the replies is ready for it, and is withheld from other consumers. */
const MAX_SENT_TAKES = 64;

/** A line, and the call whose outcome it gets. Two lines may exchange their calls. */
interface Take {
  readonly resolve: (outcome: Outcome) => void;
  call?: { take: Take };
}

/** Consecutive takes that are identical, so that the outcome of any is valid for each. */
interface TakeGroup {
  /** Null for a take with an idempotency key, whose outcome belongs to that key. */
  readonly identity: string | null;
  /** Oldest first. */
  readonly unanswered: Take[];
  /** The newest of the unanswered takes. */
  readonly unsent: { readonly maySend: () => boolean; readonly send: () => void }[];
}

/**
 * Serves the waiting pops or takes of one name in the order of their lines. Replies keep that order, so a job that a later
 * line got first would not reach the worker: its lease would expire, and the earlier line would get it as well.
 *
 * The leader orders only identical commands, and not across a failover. So identical takes wait together, and what one takes goes
 * to the oldest. A different one is sent when the earlier ones have ended. Each is sent with what is left of its time.
 */
export class WaitingTakes {
  /** Only takes of the first group have been sent. */
  readonly #groups: TakeGroup[] = [];
  #restartedMs = 0;

  run(
    request: OperationRequest,
    send: (request: OperationRequest) => Outcome,
    maySend: () => boolean,
  ): Outcome {
    const { fields, idempotencyKey } = request;
    const identity = idempotencyKey === undefined ? JSON.stringify(fields) : null;
    if (identity === null || identity !== this.#groups.at(-1)?.identity)
      this.#groups.push({ identity, unanswered: [], unsent: [] });
    const group = this.#groups.at(-1)!;
    return new Promise((resolve) => {
      const take: Take = { resolve };
      group.unanswered.push(take);
      const startMs = performance.now();
      group.unsent.push({
        maySend,
        send: () => {
          const untilMs = Math.max(startMs, this.#restartedMs) + (fields['waitMs'] as number);
          const waitMs = Math.max(1, Math.ceil(untilMs - performance.now()));
          this.#follow(take, send({ ...request, fields: { ...fields, waitMs } }));
        },
      });
      this.release();
    });
  }

  /** Gives the unsent takes their whole time again. A slow reader of the replies must not make them come back empty. */
  restartTimes(): void {
    this.#restartedMs = performance.now();
  }

  /** Sends the takes whose turn has come. The caller does so after writing replies, when it knows whether they are read. */
  release(): void {
    if (this.#groups.length === 0) return;
    const { unanswered, unsent } = this.#groups[0]!;
    while (unanswered.length - unsent.length < MAX_SENT_TAKES && unsent[0]?.maySend() === true)
      unsent.shift()!.send();
  }

  #follow(take: Take, outcome: Outcome): void {
    const call = (take.call = { take });
    outcome.then(
      (result) => this.#end(call.take, outcome, result !== null),
      () => this.#end(call.take, outcome, false),
    );
  }

  /** An empty result stays with its own line: it needs no commit, so it can arrive before the values of earlier lines. */
  #end(own: Take, outcome: Outcome, hasTaken: boolean): void {
    const { unanswered } = this.#groups[0]!;
    const served = unanswered.splice(hasTaken ? 0 : unanswered.indexOf(own), 1)[0]!;
    own.call = served.call!;
    own.call.take = own;
    served.resolve(outcome);
    if (unanswered.length === 0) this.#groups.shift();
  }
}
