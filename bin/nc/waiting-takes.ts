import { performance } from 'node:perf_hooks';
import type { Result } from '../../protocol/operations/operation.ts';
import type { OperationRequest } from '../../lib/operations/operation-request.ts';

type Outcome = Promise<Result | null>;

/** Bounds what leaves the cluster before the reader of the replies is ready for it, and is withheld from other consumers. */
const MAX_SENT_TAKES = 64;

/** A line, and the call whose outcome it gets. Two lines may exchange their calls. */
interface Take {
  readonly resolve: (outcome: Outcome | null) => void;
  readonly maySend: () => boolean;
  readonly send: () => Outcome;
  /** Null while the take has to be sent, for the first time or again. */
  call: TakeCall | null;
}

interface TakeCall {
  take: Take;
  /** The number of takes that had got a value when the call was sent. */
  readonly servedBefore: number;
  isEmpty: boolean;
}

/** Consecutive takes that are identical, so that the outcome of any is valid for each. */
interface TakeGroup {
  /** Null for a take with an idempotency key, whose outcome belongs to that key. */
  readonly identity: string | null;
  /** Oldest first. */
  readonly unanswered: Take[];
}

/**
 * Serves the waiting pops or takes of one name in the order of their lines. Replies keep that order, so a job that a later
 * line got first would not reach the worker: its lease would expire, and the earlier line would get it as well.
 *
 * The leader orders only identical commands, and not across a failover. So identical takes wait together, and what one takes goes
 * to the oldest. A different one is sent when the earlier ones have ended. Each is sent with what is left of its time.
 *
 * The time of a take starts again whenever an earlier one gets a value, as if it had only begun to wait then. A call that
 * was sent before that value and returns empty is therefore sent again.
 */
export class WaitingTakes {
  /** Only takes of the first group have been sent. */
  readonly #groups: TakeGroup[] = [];
  #restartedMs = 0;
  /** The number of takes that have got a value. */
  #served = 0;

  run(
    request: OperationRequest,
    send: (request: OperationRequest) => Outcome,
    maySend: () => boolean,
  ): Outcome {
    const { fields, idempotencyKey } = request;
    const identity = idempotencyKey === undefined ? JSON.stringify(fields) : null;
    if (identity === null || identity !== this.#groups.at(-1)?.identity)
      this.#groups.push({ identity, unanswered: [] });
    const group = this.#groups.at(-1)!;
    return new Promise((resolve) => {
      const startMs = performance.now();
      group.unanswered.push({
        resolve,
        maySend,
        send: () => {
          const untilMs = Math.max(startMs, this.#restartedMs) + (fields['waitMs'] as number);
          const waitMs = Math.max(1, Math.ceil(untilMs - performance.now()));
          return send({ ...request, fields: { ...fields, waitMs } });
        },
        call: null,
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
    const { unanswered } = this.#groups[0]!;
    for (let i = 0; i < Math.min(unanswered.length, MAX_SENT_TAKES); i++) {
      const take = unanswered[i]!;
      if (take.call !== null) continue;
      if (!take.maySend()) return;
      this.#send(take);
    }
  }

  #send(take: Take): void {
    const call: TakeCall = (take.call = { take, servedBefore: this.#served, isEmpty: false });
    const outcome = take.send();
    outcome.then(
      (result) => (result === null ? this.#onEmpty(call) : this.#onValue(call.take, outcome)),
      () => {
        const { unanswered } = this.#groups[0]!;
        unanswered.splice(unanswered.indexOf(call.take), 1)[0]!.resolve(outcome);
        this.#endEmpty();
      },
    );
  }

  #onValue(own: Take, outcome: Outcome): void {
    const oldest = this.#groups[0]!.unanswered.shift()!;
    own.call = oldest.call;
    if (own.call !== null) own.call.take = own;
    this.#served++;
    this.restartTimes();
    oldest.resolve(outcome);
    this.#endEmpty();
  }

  #onEmpty(call: TakeCall): void {
    call.isEmpty = true;
    // If no take has ended, no reply follows after which the caller would send the take again.
    if (!this.#endEmpty()) this.release();
  }

  /**
   * Ends the oldest takes if their time is over, and returns whether there were any. The empty result of a later take is
   * not final: it needs no commit, so it can arrive before the value of an earlier take, which restarts its time.
   */
  #endEmpty(): boolean {
    const { unanswered } = this.#groups[0]!;
    const { length } = unanswered;
    for (let i = 0; i < Math.min(length, MAX_SENT_TAKES); i++) {
      const take = unanswered[i]!;
      if (take.call?.isEmpty === true && take.call.servedBefore < this.#served) take.call = null;
    }
    while (unanswered[0]?.call?.isEmpty === true) unanswered.shift()!.resolve(null);
    if (unanswered.length === 0) this.#groups.shift();
    return unanswered.length < length;
  }
}
