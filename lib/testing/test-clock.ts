import { performance } from 'node:perf_hooks';
import { CordwoodError } from '../../protocol/errors.ts';
import type { ServiceDefinition, ServiceDeps } from '../node/4-serve-requests/services/node-service.ts';
import { checkOptions, required, type Rules } from '../util/check-options.ts';
import { movableClocks, type MovableTimer, movableTimers } from '../util/movable-timer.ts';
import { pause, type Runtime, systemRuntime } from '../util/runtime.ts';
import { workOf } from '../machine/lookups.ts';

export interface AdvanceOptions {
  /**
   * How long to wait, in real time, for a running job before advancing the clock, which may expire the job's lease.
   * Default 2 s. Use 0 to test a job that hangs.
   */
  readonly handlerMs?: number | undefined;
}

/** The clock of a test node. It runs in real time, and `advance` moves it forward. */
export interface TestClock {
  /** Returns the node's time, in milliseconds since 1970. Advancing this clock does not affect `Date.now()`. */
  now(): number;
  /**
   * Advances the clock by `ms`. The clock pauses whenever a delay, backoff, lease, timeout or TTL expires or a
   * schedule is due, and lets workers execute the jobs. When the promise resolves, everything that was due has
   * happened, in order.
   *
   * A lock that is held across the call expires, because clients renew locks in real time. BullMQ's delays follow
   * `Date.now()`, which does not move.
   */
  advance(ms: number, options?: AdvanceOptions): Promise<void>;
}

const duration = {
  form: 'a finite number of at least 0',
  fits: (value: unknown) => typeof value === 'number' && value >= 0 && value < Infinity,
};
const RULES: Rules<AdvanceOptions> = { handlerMs: duration };
/** A worker that was woken needs a few turns of the event loop until its command is in the log. */
const QUIET_TURNS = 16;
/** Workers that the node does not know of yet, and those of BullMQ, get so many rounds of a millisecond after these. */
const QUIET_PAUSES = 4;
/** Counting the jobs takes longer than most of them do, so it is rare while the log grows, or while the same ones run. */
const RECOUNT_MS = 20;
/** A test that writes all the time never lets the log rest. */
const MAX_NOISE_MS = 5000;

/** If this package is imported under fake timers, its `Date.now` stands still, and no schedule would ever be due. */
function realNow(): number {
  return Math.floor(performance.timeOrigin + performance.now());
}

function nextTurn(): Promise<void> {
  return new Promise((resolve) => systemRuntime.defer(resolve));
}

/** Implements `TestClock`. A node gets its `runtime` and its `service`. */
export class MovableClock implements TestClock {
  readonly runtime: Runtime = { ...systemRuntime, wallNow: () => realNow() + this.#aheadMs };
  readonly service: ServiceDefinition = {
    name: 'test-clock',
    create: (node) => {
      this.#node = node;
      movableTimers.set(node.clusterId, this.#timers);
      movableClocks.set(node.clusterId, () => this.now());
      return {
        stop: () => {
          movableTimers.delete(node.clusterId);
          movableClocks.delete(node.clusterId);
        },
      };
    },
  };
  /** The queues that have had a worker during this move. One that has to renew its session is not seen for a moment. */
  readonly #served = new Set<string>();
  /** The time limits of the jobs that run in this process. */
  readonly #timers = new Set<MovableTimer>();
  #hasOtherWorkers = false;
  #node!: ServiceDeps;
  #aheadMs: number;
  #moving: Promise<unknown> = Promise.resolve();

  constructor(startMs?: number) {
    this.#aheadMs = startMs === undefined ? 0 : startMs - realNow();
  }

  now(): number {
    return this.#node.clock.read();
  }

  async advance(ms: number, options: AdvanceOptions = {}): Promise<void> {
    checkOptions({ ms }, { ms: required(duration) });
    checkOptions(options, RULES);
    const moved = this.#moving.then(() => this.#advance(Math.ceil(ms), options.handlerMs ?? 2000));
    this.#moving = moved.catch(() => undefined);
    return moved;
  }

  async #advance(ms: number, handlerMs: number): Promise<void> {
    const { clock, state, wake } = this.#node;
    const endMs = this.now() + ms;
    this.#served.clear();
    let hanging = await this.#settle(handlerMs, 0, true);
    while (this.now() < endMs) {
      for (const timer of this.#timers) await timer.prepare();
      const nowMs = this.now();
      const timers = [...this.#timers];
      const { calendar } = state.machine;
      const dueTimes = [state.dueMs ?? Infinity, calendar?.isEmpty === false ? calendar.nextMs : Infinity];
      for (const { leftMs } of timers) dueTimes.push(nowMs + Math.ceil(leftMs));
      // The cluster's clock and the wall clock round differently, and both must reach the time.
      const stepMs = Math.max(0, Math.min(endMs, ...dueTimes.filter((dueMs) => dueMs > 0)) - nowMs) + 2;
      this.#aheadMs += stepMs;
      clock.adopt(nowMs + stepMs);
      // Makes the node read its wall clock again, however small the step is.
      clock.steps++;
      wake();
      for (const timer of timers) timer.move(stepMs);
      hanging = await this.#settle(handlerMs, hanging, this.#hasOtherWorkers);
    }
  }

  /**
   * Waits until no further work starts automatically. Returns how many jobs still run: they are not waited
   * for again.
   */
  async #settle(handlerMs: number, hanging: number, isPatient: boolean): Promise<number> {
    const { core, loop, state } = this.#node;
    let seen = { ended: -1, atMs: 0 };
    let index = -1;
    const rounds = QUIET_TURNS + (isPatient ? QUIET_PAUSES : 0);
    let countedMs = this.#served.size === 0 ? -Infinity : systemRuntime.now();
    for (let quiet = 0; ;) {
      // A timer takes a millisecond or more, which is longer than all the work of a stop.
      await (quiet < QUIET_TURNS ? nextTurn() : pause(systemRuntime, 1));
      if (loop.stopped) throw new CordwoodError('CLOSED', 'the test node has been closed');
      const nowMs = systemRuntime.now();
      // Until the leader has planned a new or due schedule, a move would pass over all its times.
      const { calendar } = state.machine;
      const isPlanning = calendar?.isEmpty === false && calendar.nextMs <= this.runtime.wallNow();
      const isStill = !isPlanning && index === core.lastIndex && state.appliedIndex === core.lastIndex;
      index = core.lastIndex;
      quiet = isStill ? quiet + 1 : 0;
      // The end of a job that hung must be seen, or the next one would be taken for it.
      if (quiet !== rounds && hanging === 0 && nowMs - countedMs < RECOUNT_MS) continue;
      countedMs = nowMs;
      const { running, ended } = this.#countJobs();
      if (ended !== seen.ended) seen = { ended, atMs: nowMs };
      hanging = Math.min(hanging, running);
      const waitedMs = nowMs - seen.atMs;
      const hasRested = quiet >= rounds || waitedMs > MAX_NOISE_MS;
      if (hasRested && (running === hanging || waitedMs >= handlerMs)) return running;
    }
  }

  /** A queue whose worker is about to take a job counts as one more that is running. */
  #countJobs(): { running: number; ended: number } {
    const { state, waiters } = this.#node;
    let [running, ended] = [0, 0];
    for (const queue of workOf(state.machine, { timeMs: this.now(), waiters: waiters.waiting() })) {
      const { namespace, type, name, jobs, totals, workers = 0 } = queue;
      const key = `${namespace}/${type}/${name}`;
      if (queue.hasIdleWorker ?? workers > jobs.taken) this.#served.add(key);
      const isDue = jobs.waiting > 0 && !queue.paused && !queue.limited && this.#served.has(key);
      // The workers of BullMQ go by their own clocks.
      this.#hasOtherWorkers ||= type !== 'queues';
      running += jobs.taken + Number(isDue && type === 'queues');
      ended += totals.done + totals.failedTries;
    }
    for (const { isIdle } of this.#timers) running -= Number(isIdle);
    return { running: Math.max(0, running), ended };
  }
}
