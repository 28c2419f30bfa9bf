import { types } from 'node:util';
import { PACE, TIMER_TRACE, type TimerTrace } from '../abilities.ts';
import { type Askable, endsOf } from '../router.ts';
import type { TickMeta } from '../state-machine.ts';
import {
  blame,
  blameOf,
  clearFault,
  isBuiltIn,
  isLocalFault,
  noteFault,
  noteThrown,
  sizeOf,
  timeOf,
} from './callback-faults.ts';
import { TimerBackoff } from './timer-backoff.ts';

/** The timers of a machine or part, as the engine calls them. */
export interface Timer {
  /** Decides at which entries `tick` is called, so it is the same on all replicas. */
  dueMs(): number | null;
  /** Returns when a leader should propose an entry, given what `dueMs` has just returned. Replicas may differ in this. */
  pace(dueMs: number | null): number | null;
  /** `dueMs` is what that method has returned for the present state. */
  tick(meta: TickMeta, dueMs: number | null): void;
}

/** Returns the timers of a machine. A combined machine guards those of its members separately. */
export function timerOf(machine: Askable): Timer {
  const [end] = endsOf(machine, PACE);
  const combined = end?.machine[PACE] === undefined ? undefined : end.machine;
  if (combined === undefined && !isBuiltIn(machine)) return new GuardedTimer(machine);
  return {
    dueMs: () => machine.dueMs?.() ?? null,
    pace: (dueMs) => (combined === undefined ? dueMs : combined[PACE]!(dueMs)),
    tick: (meta) => machine.tick!(meta),
  };
}

/** What was known when a `tick` that was due began, and whether that call achieved anything. */
interface LastTick {
  readonly timeMs: number;
  readonly dueMs: number;
  readonly firstKey: string | undefined;
  readonly storedBytes: number;
  isFutile: boolean;
  /** Whether the backoff has counted this call. */
  isCounted: boolean;
}

/**
 * Confines the mistakes in a program's `dueMs` and `tick` to the timers of that machine.
 *
 * The outcome depends only on the machine's state: a `dueMs` that fails means that nothing is due, and a `tick` that was
 * rolled back has changed nothing. So no snapshot needs to record a suspension, and a command that repairs the data ends
 * it. Earlier releases stopped in both cases, so they have applied no entry differently.
 */
class GuardedTimer implements Timer {
  readonly #machine: Askable;
  readonly #trace: TimerTrace | undefined;
  readonly #backoff: TimerBackoff;
  #last: LastTick | null = null;
  #hasBadDue = false;

  constructor(machine: Askable) {
    this.#machine = machine;
    const [end] = endsOf(machine, TIMER_TRACE);
    this.#trace = end?.machine[TIMER_TRACE];
    this.#backoff = new TimerBackoff(machine, 'dueMs and tick');
  }

  dueMs(): number | null {
    const machine = this.#machine;
    try {
      const dueMs = machine.dueMs?.() ?? null;
      // Earlier releases passed NaN from a `StateMachine` on to their comparisons, and old logs must replay as they did.
      if (Number.isNaN(timeOf(dueMs))) this.#refuse(dueMs);
      else if (this.#hasBadDue) {
        this.#hasBadDue = false;
        clearFault(machine, 'dueMs');
      }
      return dueMs;
    } catch (error) {
      if (isLocalFault(machine, error)) throw blame(error, { machine, callback: 'dueMs' });
      this.#hasBadDue = true;
      noteThrown(machine, 'dueMs', 'timers', error);
      return null;
    }
  }

  pace(given: number | null): number | null {
    const dueMs = timeOf(given ?? NaN);
    const last = this.#last;
    if (last !== null && dueMs <= last.timeMs && !this.#hasProgressed(last, dueMs)) {
      if (!last.isCounted) this.#backoff.repeat(last.isFutile);
      last.isCounted = true;
      return last.timeMs + this.#backoff.pauseMs;
    }
    if (last !== null) {
      this.#last = null;
      this.#backoff.reset();
      clearFault(this.#machine, 'tick');
    }
    return Number.isNaN(dueMs) ? null : dueMs;
  }

  tick(meta: TickMeta, given: number | null): void {
    const machine = this.#machine;
    const dueMs = timeOf(given ?? NaN);
    const { timeMs } = meta;
    const storedBytes = sizeOf(machine, 'storedBytes') ?? 0;
    const firstKey = this.#trace?.firstKey;
    const last = { timeMs, dueMs, firstKey, storedBytes, isFutile: true, isCounted: false };
    this.#last = dueMs <= timeMs ? last : null;
    try {
      machine.tick!(meta);
      last.isFutile = this.#trace?.hasWritten === false;
      clearFault(machine, 'tick');
    } catch (error) {
      if (blameOf(error)?.isUndone !== true) throw blame(error, { machine, callback: 'tick' });
      noteThrown(machine, 'tick', this.#last === null ? 'ignored' : 'timers', error);
    }
  }

  /** Whether a timer that is still overdue has got further in its backlog since `last`. */
  #hasProgressed(last: LastTick, dueMs: number): boolean {
    // A timer that repeats with an interval of 0 always gets further, and never catches up.
    if (dueMs > last.dueMs) return dueMs < last.timeMs;
    if (last.isFutile) return false;
    return (
      this.#trace?.firstKey !== last.firstKey ||
      (sizeOf(this.#machine, 'storedBytes') ?? 0) < last.storedBytes
    );
  }

  #refuse(dueMs: unknown): void {
    // An unhandled rejection would end the process.
    if (types.isPromise(dueMs)) dueMs.catch(() => undefined);
    this.#hasBadDue = true;
    noteFault(this.#machine, 'dueMs', 'timers', `returned ${String(dueMs)}, which is not a time`);
  }
}
