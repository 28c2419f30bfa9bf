import type { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { Status } from '../../../../protocol/constants.ts';
import { badArgument, CordwoodError } from '../../../../protocol/errors.ts';
import { encodeValue, writeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { writeArrayHeader, writeBool } from '../../../bytes/msgpack-in-place.ts';
import { forgetAbort, listenForAbort } from '../../../client/calls/abort-signals.ts';
import type { Decode } from '../../../client/calls/call.ts';
import { runningTimer } from '../../../client/calls/running-clock.ts';
import type { PartCalls } from '../../../client/part-calls.ts';
import { decodeOrKeep } from '../../../machine/shared/answer-value.ts';
import {
  checkOptions,
  filledText,
  type Rules,
  signal,
  timeMs,
  wholeNumber,
} from '../../../util/check-options.ts';
import { pause } from '../../../util/runtime.ts';
import { MAX_RESULT_BYTES, TransactionOp } from '../operations.ts';
import { Attempt } from './attempt.ts';
import { assertWhole, describe, readRefusal, type Refusal, type Step, writeSteps } from './steps.ts';

/** Options of `client.transaction`. */
export interface TransactionOptions {
  /**
   * Time for all attempts. Once it has passed, no further commit is sent, and the call fails with `TIMEOUT` and nothing
   * changed. A commit that is under way has the client's own `timeoutMs`. Default 30,000.
   */
  readonly timeoutMs?: number | undefined;
  /** How often the function may run before the call fails with `CONFLICT`. Default 100. */
  readonly maxAttempts?: number | undefined;
  /**
   * A transaction that is repeated with this key changes nothing, and resolves to the result of the one that was
   * committed. That result must be a value that can be stored, of up to 64 KiB.
   */
  readonly idempotencyKey?: string | undefined;
  readonly signal?: AbortSignal | undefined;
}

const RULES: Rules<TransactionOptions> = {
  timeoutMs: timeMs,
  maxAttempts: wholeNumber(1),
  idempotencyKey: filledText,
  signal,
};
const MAX_BACKOFF_MS = 250;
/** From this attempt on, a transaction that loses reserves the next turn. Each turn costs a contended key two commits. */
const FIRST_WITH_TICKET = 3;
/** For this long after a conflict, reads are linearizable. A follower that lags would cause one conflict after another. */
const DISTRUST_MS = 1000;

/** How a function has ended. */
type Ending = { readonly result: unknown } | { readonly thrown: unknown };
/** An attempt ends the transaction, or has read something that has changed since. */
type Verdict = Ending | { readonly stale: Step; readonly isReserved: boolean };

/**
 * Runs the transactions of one client, with optimistic concurrency control. Reads come from whichever node is nearest,
 * and may be out of date or from different moments. That is safe because nothing leaves an attempt, not even an error,
 * before the cluster has found all of them true at one moment.
 */
export class TransactionRunner {
  readonly #calls: PartCalls;
  /** For each contended key, the end of the line of transactions that wait to try again. */
  readonly #lines = new Map<string, Promise<void>>();
  #distrustUntilMs = 0;

  constructor(calls: PartCalls) {
    this.#calls = calls;
  }

  async run<Result>(work: (attempt: Attempt) => unknown, options: TransactionOptions = {}): Promise<Result> {
    checkOptions(options, RULES);
    const { runtime } = this.#calls;
    const { maxAttempts = 100, signal } = options;
    const limit = new TimeLimit(this.#calls, options);
    let line: { readonly key: string; readonly leave: () => void } | undefined;
    let ticket = 0;
    /** Whether its last commit has reserved what was stale. */
    let hasTurn = false;
    try {
      for (let attempts = 1; ; attempts++) {
        const beganMs = runtime.now();
        const isTrusted = attempts === 1 && beganMs >= this.#distrustUntilMs;
        const attempt = new Attempt(this.#calls, { level: isTrusted ? 'local' : 'linearizable', signal });
        limit.assertNotOver();
        const ending = await limit.race(endingOf(work, attempt)).finally(() => attempt.end());
        if (attempts === FIRST_WITH_TICKET) ticket = 1 + runtime.random();
        const verdict = await this.#submit(attempt, ending, options, ticket, hasTurn);
        hasTurn =
          ticket !== 0 &&
          attempt.changes.length > 0 &&
          'stale' in verdict &&
          !verdict.isReserved &&
          'result' in ending;
        if ('result' in verdict) return verdict.result as Result;
        if ('thrown' in verdict) throw verdict.thrown;
        const key = describe(verdict.stale);
        if (attempts >= maxAttempts) throw tooManyConflicts(attempts, key);
        const nowMs = runtime.now();
        this.#distrustUntilMs = nowMs + DISTRUST_MS;
        if (hasTurn) continue;
        if (line?.key === key) {
          // It was this one's turn, so the rival is in another process.
          const longestMs = Math.min((nowMs - beganMs + 1) * 2 ** (attempts - 2), MAX_BACKOFF_MS);
          await limit.race(pause(runtime, (longestMs * runtime.random()) / 2 ** 32));
          continue;
        }
        // One line at a time, so that two transactions never wait for each other.
        line?.leave();
        const { turn, leave } = this.#join(key);
        line = { key, leave };
        await limit.race(turn);
      }
    } finally {
      line?.leave();
      limit.end();
    }
  }

  /** Transactions that have collided try again one after the other: of a hundred at once, only one could succeed. */
  #join(key: string): { turn: Promise<void>; leave: () => void } {
    const turn = this.#lines.get(key) ?? Promise.resolve();
    let leave!: () => void;
    const left = new Promise<void>((resolve) => (leave = resolve));
    const last: Promise<void> = Promise.all([turn, left]).then(() => {
      if (this.#lines.get(key) === last) this.#lines.delete(key);
    });
    this.#lines.set(key, last);
    return { turn, leave };
  }

  /** Commits an attempt, or only validates it if there is nothing to commit. */
  async #submit(
    attempt: Attempt,
    ending: Ending,
    { idempotencyKey, signal }: TransactionOptions,
    ticket: number,
    hasTurn: boolean,
  ): Promise<Verdict> {
    const hasFailed = 'thrown' in ending;
    const { observed } = attempt;
    const conditions = hasFailed ? observed : [...observed, ...attempt.required];
    const changes = hasFailed ? [] : attempt.changes;
    // With a key, even a function that has thrown must ask: "sold out" may be the effect of its own first run.
    // A reservation is ended by a command, too.
    const isCommand = changes.length > 0 || idempotencyKey !== undefined || hasTurn;
    if (!isCommand && conditions.length === 0) return ending;
    const result = idempotencyKey === undefined || hasFailed ? undefined : encodeResult(ending.result);
    const writeBody = (out: ByteWriter): void => {
      writeArrayHeader(out, !isCommand ? 2 : result !== undefined ? 7 : ticket !== 0 ? 6 : 4);
      writeSteps(out.u8(isCommand ? TransactionOp.commit : TransactionOp.validate), conditions);
      if (!isCommand) return;
      writeSteps(out, changes);
      writeBool(out, hasFailed);
      if (ticket === 0 && result === undefined) return;
      writeValue(out, ticket === 0 ? null : ticket);
      writeValue(out, observed.length);
      if (result !== undefined) out.bytes(result);
    };
    const decode: Decode<Ending | Refusal> = (status, bytes, start, end) => {
      if (status === Status.empty) return ending;
      if (status !== Status.ok) return readRefusal(status, bytes, start, end, [...conditions, ...changes]);
      if (isCommand) assertWhole(bytes, start, end);
      if (idempotencyKey === undefined) return ending;
      return { result: (decodeOrKeep(bytes, start, end) as unknown[])[2] };
    };
    const answer = await (isCommand
      ? this.#calls.write({ idempotencyKey, signal }, decode, writeBody)
      : this.#calls.read({ signal }, decode, writeBody));
    if ('error' in answer) {
      const { index, error, isReserved = false } = answer;
      const stale = error.code === 'CONFLICT' ? (isReserved ? conditions : observed)[index] : undefined;
      return stale === undefined ? { thrown: error } : { stale, isReserved };
    }
    if ('result' in answer) for (const callback of attempt.afterCommit) callback();
    return answer;
  }
}

async function endingOf(work: (attempt: Attempt) => unknown, attempt: Attempt): Promise<Ending> {
  try {
    return { result: await work(attempt) };
  } catch (thrown) {
    return { thrown };
  }
}

function encodeResult(result: unknown): Uint8Array | undefined {
  const bytes = result === undefined ? undefined : encodeValue(result);
  if (bytes === undefined || bytes.length <= MAX_RESULT_BYTES) return bytes;
  throw badArgument(new RangeError('the result of a transaction with an idempotency key has at most 64 KiB'));
}

function tooManyConflicts(attempts: number, key: string): CordwoodError {
  return new CordwoodError(
    'CONFLICT',
    `the transaction has changed nothing: others changed what it read in all ${attempts} attempts, last at ${key}. ` +
      'Read less, use a counter or a lock, or raise maxAttempts',
  );
}

/** Ends the waits of a transaction at its time limit or its signal. No commit is under way during any of them. */
class TimeLimit {
  readonly #signal: AbortSignal | undefined;
  readonly #cancel: () => void;
  #error: CordwoodError | null = null;
  #reject: ((error: CordwoodError) => void) | null = null;

  constructor({ runtime }: PartCalls, { timeoutMs = 30_000, signal }: TransactionOptions) {
    this.#signal = signal;
    this.#cancel = runningTimer(runtime, timeoutMs, () =>
      this.#fail('TIMEOUT', `took more than ${timeoutMs} ms`),
    );
    if (signal?.aborted === true) this.onAbort();
    else if (signal !== undefined) listenForAbort(signal, this);
  }

  onAbort(): void {
    this.#fail('ABORTED', 'was aborted');
  }

  assertNotOver(): void {
    if (this.#error !== null) throw this.#error;
  }

  race<T>(wait: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      this.assertNotOver();
      this.#reject = reject;
      wait.then(resolve, reject);
    });
  }

  end(): void {
    this.#cancel();
    if (this.#signal !== undefined) forgetAbort(this.#signal, this);
  }

  #fail(code: 'TIMEOUT' | 'ABORTED', what: string): void {
    const details = { outcome: 'not_applied', cause: this.#signal?.reason as unknown } as const;
    this.#error ??= new CordwoodError(code, `the transaction ${what}, and has changed nothing`, details);
    this.#reject?.(this.#error);
  }
}
