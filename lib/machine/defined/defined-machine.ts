import { types } from 'node:util';
import type { StateMachine, TickMeta } from '../state-machine.ts';

/** What both kinds of machines that `defineMachine` makes have in common: their names and their timers. */
export abstract class DefinedMachine {
  readonly name: string;
  readonly version: number;
  readonly oldestVersion: number;
  readonly keeps: readonly string[] = [];
  // Absent if they are not defined, because nodes check whether the methods exist.
  dueMs?: () => number | null;
  tick?: (meta: TickMeta) => void;
  makesRoom?: NonNullable<StateMachine['makesRoom']>;
  /** What the program's `dueMs` has returned since the last change. It is kept because nodes ask often. */
  #dueMs: number | null | undefined;

  constructor(name: string, version: number, oldestVersion: number = version) {
    this.name = name;
    this.version = version;
    this.oldestVersion = oldestVersion;
  }

  protected setTimers(dueMs: () => number | null, tick: (meta: TickMeta) => unknown): void {
    this.dueMs = () => (this.#dueMs === undefined ? (this.#dueMs = checkedTime(dueMs())) : this.#dueMs);
    this.tick = (meta) => {
      this.changed();
      synchronous('tick', tick(meta));
    };
  }

  /** Called when the state changes. */
  protected changed(): void {
    this.#dueMs = undefined;
  }
}

/** Programs in JavaScript may return undefined for null. */
function checkedTime(dueMs: number | null = null): number | null {
  if (dueMs === null || (typeof dueMs === 'number' && !Number.isNaN(dueMs))) return dueMs;
  throw new TypeError(`dueMs must return milliseconds since 1970 or null, not ${String(dueMs)}`);
}

/** Refuses a promise, and handles its rejection: an unhandled one would end the process. */
export function synchronous<T>(what: string, result: T): T {
  if (!types.isPromise(result)) return result;
  result.catch(() => undefined);
  throw new TypeError(`${what} must answer at once, and not with a promise`);
}
