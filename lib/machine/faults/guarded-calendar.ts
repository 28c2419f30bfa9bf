import { types } from 'node:util';
import { Limits } from '../../../protocol/constants.ts';
import { UnreadablePage } from '../../bytes/paging/bad-pages.ts';
import { PACE } from '../abilities.ts';
import type { Askable } from '../router.ts';
import type { Calendar } from '../state-machine.ts';
import { isBuiltIn, noteThrown, timeOf } from './callback-faults.ts';
import { TimerBackoff } from './timer-backoff.ts';

/** Returns the calendar of a machine as the engine is to consult it. A combined machine guards those of its members. */
export function calendarOf(machine: Askable): Calendar | undefined {
  const { calendar } = machine;
  if (calendar === undefined || machine[PACE] !== undefined || isBuiltIn(machine)) return calendar;
  return new GuardedCalendar(machine);
}

/** Treats a program's calendar as empty and slows it down while it fails, and reports it if its commands remain due. */
class GuardedCalendar implements Calendar {
  readonly #machine: Askable;
  readonly #backoff: TimerBackoff;
  /** The time of the last call, if that has failed or returned commands. */
  #lastMs: number | null = null;

  constructor(machine: Askable) {
    this.#machine = machine;
    this.#backoff = new TimerBackoff(machine, 'calendar');
  }

  get isEmpty(): boolean {
    const isEmpty = this.#ask('isEmpty', true, (calendar) => calendar.isEmpty);
    if (isEmpty) this.#settle();
    return isEmpty;
  }

  get nextMs(): number {
    if (this.#lastMs !== null) return this.#lastMs + this.#backoff.pauseMs;
    return this.#ask('nextMs', Infinity, ({ nextMs }) => {
      if (Number.isNaN(timeOf(nextMs))) throw new TypeError(`nextMs must be a time, not ${String(nextMs)}`);
      return timeOf(nextMs);
    });
  }

  commandsAt(wallMs: number, clusterMs?: number): readonly Uint8Array[] {
    const lastMs = this.#lastMs;
    // The wall clock may have been set back.
    if (lastMs !== null && wallMs >= lastMs && wallMs < this.nextMs) return [];
    const commands = this.#ask('commandsAt', null, (calendar) =>
      checked(calendar.commandsAt(wallMs, clusterMs)),
    );
    if (commands?.length === 0) this.#settle();
    else {
      if (lastMs !== null) this.#backoff.repeat(wallMs, commands === null);
      this.#lastMs = wallMs;
    }
    return commands ?? [];
  }

  #settle(): void {
    this.#lastMs = null;
    this.#backoff.reset();
  }

  #ask<T>(member: keyof Calendar, fallback: T, read: (calendar: Calendar) => T): T {
    try {
      // A restore may have replaced the calendar.
      const { calendar } = this.#machine;
      return calendar === undefined ? fallback : read(calendar);
    } catch (error) {
      if (error instanceof UnreadablePage) throw error;
      noteThrown(this.#machine, `calendar.${member}`, 'ignored', error);
      return fallback;
    }
  }
}

function checked(commands: unknown): readonly Uint8Array[] {
  const fits = (command: unknown): command is Uint8Array =>
    types.isUint8Array(command) && command.length <= Limits.maxFrameBytes;
  if (Array.isArray(commands) && commands.every(fits)) return commands;
  if (types.isPromise(commands)) commands.catch(() => undefined);
  throw new TypeError(
    `commandsAt must return an array of Uint8Arrays of at most ${Limits.maxFrameBytes} bytes`,
  );
}
