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

/** The latest call of `tick` that was due. */
interface LastTick {
  readonly timeMs: number;
  readonly dueMs: number;
  /** Whether the call has failed, or is known to have written nothing. */
  isFutile: boolean;
  /** Whether the backoff has counted this call. */
  isCounted: boolean;
}

/**
 * Confines the mistakes in a program's `dueMs` and `tick` to the timers of that machine.
 *
 * The outcome depends only on the machine's state: a `dueMs` that fails means that nothing is due, and a `tick` that was
 * rolled back has changed nothing. So no snapshot needs to record a suspension, and a command that repairs the data ends
 * it.
 */
class GuardedTimer implements Timer {
  readonly #machine: Askable;
  readonly #trace: TimerTrace | undefined;
  readonly #backoff: TimerBackoff;
  #last: LastTick | null = null;
  #hasBadDue = false;

  constructor(machine: Askable) {
    this.#machine = machine;
    // The trace of one part says nothing about the writes of the others.
    const timed = [...endsOf(machine, TIMER_TRACE)].filter((end) => end.machine.tick !== undefined);
    this.#trace = timed.length === 1 ? timed[0]!.machine[TIMER_TRACE] : undefined;
    this.#backoff = new TimerBackoff(machine, 'dueMs and tick');
  }

  dueMs(): number | null {
    const machine = this.#machine;
    try {
      const dueMs = machine.dueMs?.() ?? null;
      // NaN from a `StateMachine` is reported but still returned, because stored logs were applied in that
      // way.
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
    if (last !== null && dueMs <= last.timeMs) {
      if (!last.isCounted) this.#backoff.repeat(last.timeMs, last.isFutile);
      last.isCounted = true;
      // If a command has changed the deadline since a futile call, the new deadline has not been tried yet.
      return last.isFutile && dueMs === last.dueMs ? last.timeMs + this.#backoff.pauseMs : dueMs;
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
    const last = { timeMs, dueMs, isFutile: true, isCounted: false };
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

  #refuse(dueMs: unknown): void {
    // An unhandled rejection would end the process.
    if (types.isPromise(dueMs)) dueMs.catch(() => undefined);
    this.#hasBadDue = true;
    noteFault(this.#machine, 'dueMs', 'timers', `returned ${String(dueMs)}, which is not a time`);
  }
}
