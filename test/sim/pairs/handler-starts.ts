import type { Costs, Program } from './program.ts';

/** What an event may cost a sound job. */
interface JobBounds {
  /** How often its handler is started. */
  readonly starts: number;
  /** From the answer to its push until its first start. The event's own time counts only if it `keepsServing`. */
  readonly waitMs: number;
}

/** Includes the seconds between the stop of the replicas and the start of the program that verifies. */
const PROMPT_MS = 5000;
/** A job that was on its way to a dead worker waits for its lease, which a new leader prolongs by a third. */
const LEASE_MS = 40_000;

/** How many of the default pauses begin within this time. They double from a second to a minute. */
export function pausesWithin(ms: number): number {
  let pauses = 0;
  for (let leftMs = ms; leftMs > 0; pauses++) leftMs -= Math.min(1000 * 2 ** pauses, 60_000);
  return pauses;
}

/** The bounds follow from the costs that an event states. One that states none allows one start, and no wait. */
function boundsOf({ errors = [], endsLeases = false }: Costs, lastedMs: number): JobBounds {
  return {
    starts: 1 + Number(endsLeases) + (errors.length > 0 ? pausesWithin(lastedMs) : 0),
    waitMs: PROMPT_MS + (endsLeases ? LEASE_MS : 0),
  };
}

/** For how long the event has been active since `fromMs`. */
export function disturbedMs({ eventBeganMs, eventEndedMs, nowMs }: Program, fromMs = 0): number {
  return Math.max(0, Math.min(nowMs, eventEndedMs) - Math.max(fromMs, eventBeganMs));
}

/** Counts how often each handler is started, and how long its job has waited. It fails the run beyond the event's bounds. */
export class HandlerStarts {
  readonly #starts = new Map<string, number>();
  readonly #pushedMs = new Map<string, number>();

  /** Notes a job that has no backlog ahead of it. */
  pushed(program: Program, job: string): void {
    this.#pushedMs.set(job, program.nowMs);
  }

  /** `extra`: further starts that the workload itself causes. `most`: the job's `maxRuns`. */
  started(
    program: Program,
    job: string,
    { extra = 0, most = Infinity }: { extra?: number; most?: number } = {},
  ): void {
    const { costs, nowMs } = program;
    const bounds = boundsOf(costs, disturbedMs(program));
    const allowed = Math.min(bounds.starts + extra, most);
    const starts = (this.#starts.get(job) ?? 0) + 1;
    this.#starts.set(job, starts);
    if (starts > allowed)
      program.fail(new Error(`${job} was started ${starts} times, and may be ${allowed} times`));
    const pushedMs = this.#pushedMs.get(job);
    if (starts > 1 || pushedMs === undefined) return;
    const waitedMs = nowMs - pushedMs - (costs.keepsServing === true ? 0 : disturbedMs(program, pushedMs));
    if (waitedMs > bounds.waitMs)
      program.fail(
        new Error(`${job} has waited for ${Math.round(waitedMs)} ms, and may for ${bounds.waitMs} ms`),
      );
  }
}
