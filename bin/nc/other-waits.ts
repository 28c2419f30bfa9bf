import { performance } from 'node:perf_hooks';
import { CordwoodError } from '../../protocol/errors.ts';
import type { Result } from '../../protocol/operations/operation.ts';
import { Queues } from '../../lib/data/queues/operations.ts';
import type { OperationRequest } from '../../lib/operations/operation-request.ts';

type Outcome = Promise<Result | null>;

/**
 * Runs the waits that remove nothing: those for a job, a workflow run or a lock. As in `WaitingTakes`, they wait together,
 * and the time of each starts again whenever an earlier one gets its value.
 */
export class OtherWaits {
  /** Resolves when all waits so far have ended, to the last time at which one of them ended without timing out. */
  #servedMs: Promise<number> = Promise.resolve(-Infinity);

  run(request: OperationRequest, send: (request: OperationRequest) => Outcome): Outcome {
    const earlier = this.#servedMs;
    const startMs = performance.now();
    const first = send(request);
    const outcome = hasTimedOut(request, first).then(async (isTimedOut) => {
      // An idempotency key would only repeat the outcome.
      if (!isTimedOut || request.idempotencyKey !== undefined) return first;
      const servedMs = await earlier;
      if (servedMs <= startMs) return first;
      const { fields } = request;
      const waitMs = Math.max(1, Math.ceil(servedMs + (fields['waitMs'] as number) - performance.now()));
      return send({ ...request, fields: { ...fields, waitMs } });
    });
    this.#servedMs = hasTimedOut(request, outcome).then(async (isTimedOut) =>
      Math.max(isTimedOut ? -Infinity : performance.now(), await earlier),
    );
    return outcome;
  }
}

async function hasTimedOut({ operation }: OperationRequest, outcome: Outcome): Promise<boolean> {
  try {
    const result = await outcome;
    if (result === null) return true;
    return operation === Queues.job && result['state'] !== 'done' && result['state'] !== 'failed';
  } catch (error) {
    // Another owner still holds the lock.
    return operation.right === 'write' && CordwoodError.is(error) && error.code === 'CONFLICT';
  }
}
