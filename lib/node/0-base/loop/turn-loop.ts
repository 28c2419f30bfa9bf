import { CordwoodError } from '../../../../protocol/errors.ts';
import type { RaftCore } from '../../../core/raft-core.ts';
import type { LogStore } from '../../../log/log-store.ts';
import { MAX_TIMER_MS } from '../../../util/check-options.ts';
import { type Runtime, throwIfAborted } from '../../../util/runtime.ts';
import { ANY_CAUSE, type Causes, NO_CAUSE } from './cause.ts';

export const STOPPING = 'the node is stopping';

/** The steps of a turn. */
export interface TurnSteps {
  run(): void;
  /** Called when no turn follows. */
  cancel(): void;
}

interface TurnLoopDeps {
  readonly core: Pick<RaftCore, 'clock'>;
  readonly log: Pick<LogStore, 'poll'>;
  readonly runtime: Runtime;
  /** Called with any error that a turn throws. */
  readonly failed: (error: Error) => void;
}

/**
 * Decides when a node has its next turn: when something has happened and all I/O that is ready has been read. Any
 * number of events share one turn.
 */
export class TurnLoop {
  /** The clock and event loop that drive the turns. */
  readonly runtime: Runtime;
  /** The causes of the running turn, to which its steps add what they do. */
  causes: Causes = NO_CAUSE;
  readonly #deps: TurnLoopDeps;
  readonly #watchers = new Set<() => void>();
  #steps: TurnSteps | null = null;
  #turns = 0;
  #due = false;
  #nextCauses: Causes = ANY_CAUSE;
  #isInTurn = false;
  #stopped = false;

  constructor(deps: TurnLoopDeps) {
    this.#deps = deps;
    this.runtime = deps.runtime;
  }

  get now(): number {
    return this.runtime.now();
  }

  /** Whether the turns have ended. */
  get stopped(): boolean {
    return this.#stopped;
  }

  /** Number of turns so far. Until it changes, what was read from this node's state remains true. */
  get turns(): number {
    return this.#turns;
  }

  /** Whether the caller runs inside a turn, as a listener of the node does. */
  get isInTurn(): boolean {
    return this.#isInTurn;
  }

  /** Whether a turn is scheduled already. */
  get due(): boolean {
    return this.#due;
  }

  /** Whether some code waits for the end of the next turn. */
  get watched(): boolean {
    return this.#watchers.size > 0;
  }

  /** Sets the steps of a turn. Called once, before the event loop continues. */
  open(steps: TurnSteps): void {
    this.#steps = steps;
  }

  /** The causes of the next turn, so far. */
  get nextCauses(): Causes {
    return this.#nextCauses;
  }

  /**
   * Called after a change that any component may depend on, but that needs no turn of its own. The rest of this turn and the
   * next turn visit all components.
   */
  notice(): void {
    this.causes = this.#nextCauses = ANY_CAUSE;
  }

  /** Called when something has happened: a turn that visits all components follows when the I/O that is ready has been read. */
  wake(): void {
    this.wakeFor(ANY_CAUSE);
  }

  /** Like `wake`, but the turn visits only the components that `causes` concern. */
  wakeFor(causes: Causes): void {
    this.causes |= causes;
    this.#nextCauses |= causes;
    if (this.#due || this.#stopped) return;
    this.#due = true;
    this.#deps.core.clock(this.now);
    this.runtime.defer(this.#takeTurn);
  }

  /**
   * Processes what the log has finished. The log does not wake the node for things that can wait, so call this before
   * you show the current state.
   */
  pollLog(): void {
    if (!this.#stopped) this.#deps.log.poll();
  }

  /** Calls `watcher` at the end of every turn and when the turns end, until `unwatch`. */
  watch(watcher: () => void): void {
    this.#watchers.add(watcher);
  }

  unwatch(watcher: () => void): void {
    this.#watchers.delete(watcher);
  }

  callWatchers(): void {
    if (this.#watchers.size > 0) for (const watcher of this.#watchers) watcher();
  }

  /** Ends all turns. The watchers are not called: the caller does that when everything else has stopped. */
  stop(): void {
    this.#stopped = true;
    this.#turns++;
    this.#steps?.cancel();
  }

  /** Takes a turn without the event loop. Returns false if the caller is inside a turn, as a listener of the node is. */
  turnNow(): boolean {
    if (this.#isInTurn) return false;
    this.notice();
    this.#takeTurn();
    return true;
  }

  readonly #takeTurn = (): void => {
    this.#turns++;
    this.#isInTurn = true;
    this.pollLog();
    this.causes = this.#nextCauses;
    this.#nextCauses = NO_CAUSE;
    this.#due = false;
    if (this.#stopped) return;
    try {
      this.#steps?.run();
    } catch (error) {
      this.#deps.failed(error as Error);
    }
    this.#isInTurn = false;
  };
}

/** The timer that starts a node's turns when nothing else does. */
export class TurnTimer {
  readonly #runtime: Runtime;
  readonly #fired: (now: number) => boolean;
  readonly #wake: () => void;
  #cancelTimer: (() => void) | null = null;
  /** When the timer fires; never later than a turn is due. */
  #firesAtMs = Infinity;
  /** When a turn is due if nothing happens first. */
  #dueMs = Infinity;

  /** `fired` gets the time at which the timer fires, and returns whether that alone is a reason for a turn. */
  constructor(runtime: Runtime, fired: (now: number) => boolean, wake: () => void) {
    this.#runtime = runtime;
    this.#fired = fired;
    this.#wake = wake;
  }

  /** Returns how late the timer is; negative if it is not late. It is late only if the process itself stalled. */
  lateMs(now: number): number {
    return now - this.#firesAtMs;
  }

  /**
   * Sets when the next turn is due. A timer that fires earlier is left alone, because setting a new one in every turn
   * would cost more. When it fires, it is set to the current due time, without a turn: otherwise, an idle follower
   * would spend half of its turns on that.
   */
  arm(dueMs: number): void {
    this.#dueMs = dueMs;
    if (this.#firesAtMs <= dueMs) return;
    this.#cancelTimer?.();
    const nowMs = this.#runtime.now();
    // The due time may be two of the longest election timeouts away. Timers cannot count that far: they would fire at
    // once, forever.
    const delayMs = Math.min(Math.max(Math.ceil(dueMs - nowMs), 0), MAX_TIMER_MS);
    this.#firesAtMs = Math.min(dueMs, nowMs + delayMs);
    this.#cancelTimer = this.#runtime.timer(delayMs, () => {
      const now = this.#runtime.now();
      const turnWanted = this.#fired(now);
      this.#firesAtMs = Infinity;
      if (!turnWanted && now < this.#dueMs) this.arm(this.#dueMs);
      else this.#wake();
    });
  }

  /** Ends the timer permanently, even if the turn in which the node stops sets it again later. */
  cancel(): void {
    this.#cancelTimer?.();
    this.#firesAtMs = -Infinity;
  }
}

export interface WaitLimits {
  readonly deadlineMs: number;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Resolves when `done` returns true. It is called after every turn of the node. If `done` throws, the promise rejects
 * with that error.
 *
 * @throws CordwoodError `TIMEOUT` with the message `late`, `ABORTED`, `SHUTTING_DOWN`
 */
export function waitUntil(
  loop: TurnLoop,
  done: () => boolean,
  limits: WaitLimits,
  late: string,
): Promise<void> {
  return new Promise((resolve, reject) => {
    let cancelTimer: () => void = () => undefined;
    const finish = (error?: Error): void => {
      loop.unwatch(afterTurn);
      limits.signal?.removeEventListener('abort', betweenTurns);
      cancelTimer();
      if (error === undefined) resolve();
      else reject(error);
    };
    const check = (mayTimeOut: boolean): void => {
      try {
        if (done()) {
          finish();
          return;
        }
        throwIfAborted(limits.signal);
        if (loop.stopped) throw new CordwoodError('SHUTTING_DOWN', STOPPING);
        if (mayTimeOut && loop.now >= limits.deadlineMs) throw new CordwoodError('TIMEOUT', late);
      } catch (error) {
        finish(error as Error);
      }
    };
    const afterTurn = (): void => check(true);
    // A turn that is due may bring the answer, which is better than a timeout.
    const betweenTurns = (): void => check(!loop.due);
    const arm = (): void => {
      const leftMs = Math.min(Math.max(limits.deadlineMs - loop.now, 1), MAX_TIMER_MS);
      cancelTimer = loop.runtime.timer(leftMs, () => {
        arm();
        betweenTurns();
      });
    };
    // Do this first: it throws if `signal` is not an `AbortSignal`, and a turn in which a watcher throws is the node's
    // last.
    limits.signal?.addEventListener('abort', betweenTurns);
    loop.watch(afterTurn);
    arm();
    betweenTurns();
  });
}
