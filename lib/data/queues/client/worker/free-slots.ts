import { setTimeout } from 'node:timers';
import { setTimeout as sleep } from 'node:timers/promises';
import { isRetryable } from '../../../../client/retry.ts';
import { DEFERRABLE_LEVEL } from '../../../../machine/engine-levels.ts';
import { soon } from '../../../../util/runtime.ts';
import { warnOnce } from '../../../../util/warn-once.ts';
import { describeFailure } from '../failure.ts';
import { hasCode, PAUSE_MS } from '../insist.ts';
import type { JobSource, Taker } from '../job-source.ts';
import type { TakeJobOptions } from '../job-types.ts';
import type { Job } from '../job.ts';
import { ACK_DELAY_MS, AckDelay } from './ack-delay.ts';
import { Prefetch } from './prefetch.ts';
import { LOOK_MS } from './suspects.ts';

/** How long a worker that has stopped waits for the answers to its takes. */
const LAST_ANSWER_MS = 5000;
/** How often a new worker pauses for the levels to become known. Then its takes find out what is wrong. */
const MAX_LOOKS = 25;
/** How long takes may fail for lost data. The leader sets a lost job aside sooner; anything else needs an operator. */
const LOST_MS = 60_000;

/** Why a take is sent: slots have become free, they have waited for company in vain, a job is expected, or anything else. */
type Occasion = 'freed' | 'overdue' | 'prefetch' | 'other';

/** Is told what has become of free slots. Each slot is in one call of `onJobs`, `onStopped` or `onError`. */
export interface SlotListener<Value> {
  /** Each slot gets up to this many jobs. Default: one. */
  readonly batchSize?: number | undefined;
  readonly taker?: Taker | undefined;
  readonly onJobs: (jobs: Job<Value>[], slots: number) => void;
  readonly onStopped: (slots: number) => void;
  /** Another attempt would not help. */
  readonly onError: (error: unknown, slots: number) => void;
}

export interface FreeSlotsDeps<Value> extends SlotListener<Value> {
  readonly source: JobSource<Value>;
  readonly options: TakeJobOptions;
  /** Whether takes must wait for now. */
  readonly isPaused: () => boolean;
  /** Aborts when no more jobs are taken. */
  readonly stopped: AbortSignal;
  /** Gets jobs whose slots have been reported as stopped. */
  readonly onLateJobs: (jobs: Job<Value>[]) => void;
  /** Called whenever `takes` has dropped. */
  readonly onAnswer: () => void;
}

/**
 * Fills the free slots of one worker. Those that become free together share a command. Those that find no job share one
 * wait at the leader, so an idle worker costs the same whatever its concurrency is.
 */
export class FreeSlots<Value> {
  /** Commands that have no answer yet. */
  takes = 0;
  readonly #deps: FreeSlotsDeps<Value>;
  /** A take that was given up could still run, and its jobs would be held by nobody until their leases end. */
  readonly #takeOptions: TakeJobOptions;
  readonly #prefetchOptions: TakeJobOptions;
  /** Slots whose take has no answer yet; null once the worker has stopped waiting for those. */
  #asking: number | null = 0;
  /** Slots that have just become free. */
  #fresh = 0;
  /** Slots that are free, and whose acks wait for the next take. */
  #delayed = 0;
  #cancelDelay: (() => void) | null = null;
  readonly #ackDelay = new AckDelay();
  readonly #prefetch = new Prefetch();
  /** Slots that have found no job. As long as there are any, the worker waits at the leader. */
  #idle = 0;
  #isWaiting = false;
  #endedWaits = 0;
  #looks = 0;
  /** Since when the worker has waited without getting a job; null: it has not. So it keeps its place in the line. */
  #sinceMs: number | null = null;
  /** When takes began to fail for lost data; negative: the last one did not. */
  #lostMs = -1;

  constructor(deps: FreeSlotsDeps<Value>) {
    const { options, stopped } = deps;
    this.#deps = deps;
    this.#takeOptions = { ...options, awaitsAnswer: true };
    this.#prefetchOptions = { ...this.#takeOptions, isDeferrable: true };
    const giveUp = (): void => {
      const slots = this.#asking!;
      this.#asking = null;
      if (slots > 0) deps.onStopped(slots);
    };
    stopped.addEventListener('abort', () => {
      if (this.#delayed > 0) this.fill(this.#endDelay());
      if (this.takes > 0) setTimeout(giveUp, options.timeoutMs ?? LAST_ANSWER_MS).unref();
    });
  }

  /** Like `fill`, for the first time. Which commands it may send depends on the cluster's level. */
  open(slots: number): void {
    const { source, stopped } = this.#deps;
    const known = source.calls.whenLevelsKnown(PAUSE_MS);
    if (known === null) this.fill(slots);
    else
      void known.then(() =>
        stopped.aborted || ++this.#looks === MAX_LOOKS ? this.fill(slots) : this.open(slots),
      );
  }

  /** Takes jobs for these slots, however long that takes. The command is written in a microtask. */
  fill(slots: number): void {
    if (this.#fresh === 0) soon(this.#fillFresh);
    this.#fresh += slots;
  }

  /**
   * Called when the jobs of a slot have succeeded. Returns whether their acks may wait for the next take. If so, the slot
   * is filled then, and `fill` must not be called.
   */
  fillLater(): boolean {
    const { source, stopped } = this.#deps;
    if (this.#idle === 0 || this.#fresh > 0 || stopped.aborted || source.mostAtOnce === 1) return false;
    if (!this.#ackDelay.allows(source.nowMs)) return false;
    this.#delayed++;
    this.#cancelDelay ??= source.calls.runtime.timer(ACK_DELAY_MS, this.#fillOverdue);
    if (!this.#mayPrefetch() || !this.#prefetch.allows()) return true;
    if (this.#prefetch.takes === 0) soon(this.#takeInAdvance);
    else source.calls.beforeNextCall(this.#takeInAdvance, true);
    return true;
  }

  /** The leader uses such takes only while their worker waits. */
  #mayPrefetch(): boolean {
    const { source, batchSize, stopped, isPaused } = this.#deps;
    if (!this.#isWaiting || batchSize !== undefined || stopped.aborted || isPaused()) return false;
    return source.calls.level('engine') >= DEFERRABLE_LEVEL && source.calls.mayDefer?.() === true;
  }

  readonly #takeInAdvance = (): void => {
    if (this.#delayed === 0 || this.#prefetch.room === 0 || !this.#mayPrefetch()) return;
    this.#idle += this.#endDelay();
    this.#deps.source.acks.flushDeferrable();
    // One idle slot stays, as in `#refill`.
    for (; this.#idle > 1 && this.#prefetch.room > 0; this.#idle--) {
      this.#prefetch.takes++;
      void this.#take(1, 'prefetch');
    }
  };

  /** Returns how many slots have waited. */
  #endDelay(): number {
    const slots = this.#delayed;
    this.#delayed = 0;
    this.#cancelDelay?.();
    this.#cancelDelay = null;
    return slots;
  }

  readonly #fillOverdue = (): void => {
    // If the acks have left with another call, the take may find what that call has pushed.
    this.#refill(this.#endDelay(), this.#deps.source.acks.isEmpty ? 'other' : 'overdue');
  };

  readonly #fillFresh = (): void => {
    const slots = this.#fresh + this.#endDelay();
    this.#fresh = 0;
    this.#refill(slots, 'freed');
  };

  #refill(slots: number, occasion: Occasion): void {
    const { source } = this.#deps;
    // One idle slot stays, so that the worker has room if the leader calls it. Otherwise the job would lie there until the
    // leader gives up on this worker.
    const joining = source.mostAtOnce > 1 ? Math.max(0, this.#idle - 1) : 0;
    this.#idle -= joining;
    // They come first in the same entry of the log, so a busy slot waits for one commit for each job instead of two.
    source.acks.flush();
    this.#takeFor(slots + joining, occasion);
  }

  /** Sends as few commands as can fill these slots. */
  #takeFor(slots: number, occasion: Occasion = 'other'): void {
    const { source, batchSize = 1, stopped, isPaused, onStopped } = this.#deps;
    const share = Math.max(1, Math.floor(source.mostAtOnce / batchSize));
    if (stopped.aborted) onStopped(slots);
    else if (isPaused()) setTimeout(() => this.#takeFor(slots), LOOK_MS);
    else for (let left = slots; left > 0; left -= share) void this.#take(Math.min(left, share), occasion);
  }

  async #take(slots: number, occasion: Occasion): Promise<void> {
    const { source, batchSize, taker, onJobs, onLateJobs, onAnswer, onStopped, stopped } = this.#deps;
    const count = batchSize === undefined && slots === 1 ? undefined : slots * (batchSize ?? 1);
    const endedWaits = this.#endedWaits;
    const isPrefetch = occasion === 'prefetch';
    let jobs: Job<Value>[];
    this.takes++;
    this.#asking! += slots;
    try {
      jobs = await source.take(count, isPrefetch ? this.#prefetchOptions : this.#takeOptions, true, taker);
    } catch (error) {
      if (isPrefetch) this.#prefetch.answered(false);
      this.takes--;
      onAnswer();
      return this.#stopAsking(slots) ? this.#recover(slots, error) : undefined;
    }
    this.#lostMs = -1;
    if (isPrefetch) this.#prefetch.answered(jobs.length > 0);
    const wasAsking = this.#stopAsking(slots);
    // What a take in advance brings may have been pushed after the stop.
    if (!wasAsking || (isPrefetch && stopped.aborted)) {
      onLateJobs(jobs);
      if (wasAsking) onStopped(slots);
      this.takes--;
      onAnswer();
      return;
    }
    const filled = Math.ceil(jobs.length / (batchSize ?? 1));
    this.#idle += slots - filled;
    if (occasion === 'freed') this.#ackDelay.tookAtOnce(filled > 0);
    else if (occasion === 'overdue' && filled > 0 && endedWaits === this.#endedWaits) this.#ackDelay.harmed();
    if (filled > 0) {
      this.#sinceMs = null;
      onJobs(jobs, filled);
    }
    this.takes--;
    onAnswer();
    if (this.#idle > 0 && !this.#isWaiting) void this.#wait();
  }

  /** Returns whether the slots were still waiting for their answer. */
  #stopAsking(slots: number): boolean {
    if (this.#asking !== null) this.#asking -= slots;
    return this.#asking !== null;
  }

  async #wait(): Promise<void> {
    const { source, options, stopped } = this.#deps;
    const sinceMs = (this.#sinceMs ??= source.nowMs);
    this.#isWaiting = true;
    try {
      for (let isCalled = false; !isCalled && !stopped.aborted;)
        isCalled = await source.waitForJob({ ...options, signal: stopped }, sinceMs);
    } catch (error) {
      return this.#recover(this.#endWait(Infinity), error);
    }
    const isStream = this.#delayed === 1;
    if (this.#delayed > 0) {
      this.#idle += this.#endDelay();
      source.acks.flush();
    }
    // Where jobs come one by one, most slots will stay idle. Their next wait leaves with the take instead of after its
    // answer, which saves this process a write and the leader a turn.
    const staying = isStream && this.#idle > 2 && !stopped.aborted ? 1 : 0;
    // If each slot needs a command of its own, most of them would be sent in vain. The others are called next.
    const most = stopped.aborted ? Infinity : Math.min(source.mostAtOnce, this.#idle - staying);
    this.#takeFor(this.#endWait(most));
    if (staying === 0) return;
    this.#sinceMs = null;
    void this.#wait();
  }

  /** Returns how many slots are no longer idle. */
  #endWait(most: number): number {
    const slots = Math.min(this.#idle, most);
    this.#idle -= slots;
    this.#isWaiting = false;
    this.#endedWaits++;
    return slots;
  }

  async #recover(slots: number, error: unknown): Promise<void> {
    const { stopped, onError } = this.#deps;
    // Idle slots whose turn was to follow this command have no wait that would end for them.
    if (!this.#isWaiting) slots += this.#endWait(Infinity);
    if (!stopped.aborted && !isRetryable(error) && !this.#mayBeSetAside(error)) {
      onError(error, slots);
      return;
    }
    await sleep(PAUSE_MS, undefined, { signal: stopped }).catch(() => undefined);
    this.#takeFor(slots);
  }

  #mayBeSetAside(error: unknown): boolean {
    if (!hasCode(error, 'DATA_LOST')) return false;
    const { nowMs, queue } = this.#deps.source;
    if (this.#lostMs < 0) {
      this.#lostMs = nowMs;
      // The user's `onError` expects a job.
      const text = `a worker cannot take jobs from the queue "${queue}", and ends if that lasts for a minute`;
      warnOnce('CORDWOOD_QUEUE_BLOCKED', `${text}: ${describeFailure(error)}`);
    }
    return nowMs - this.#lostMs < LOST_MS;
  }
}
