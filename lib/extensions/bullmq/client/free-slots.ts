import { systemRuntime } from '../../../util/runtime.ts';
import type { StoredJob } from '../state/calls.ts';

/** The tokens of a worker's own loop: its id, and a number that rises by one. */
const LOOP_TOKEN = /^([\da-f-]{36}:)(\d+)$/;
const MAX_AHEAD = 255;

export type HeldJob = readonly [job: StoredJob, token: string];

/**
 * Lets one command fill many slots of a worker. BullMQ asks for one job after the other, and starts none before all slots are
 * filled: with a concurrency of 100, that would take 100 commits. So while it keeps asking, each take also brings the jobs
 * for the tokens that come next.
 *
 * Their number doubles each time, so that workers which wake together share a burst of jobs. A job that BullMQ has not asked
 * for by the end of the turn, because the worker was paused or closed, is given back.
 */
export class FreeSlots {
  readonly #giveBack: (held: HeldJob) => void;
  /** The concurrency. A program can change it without telling the backend. */
  #slots: number;
  /** The tokens of the slots that have a job. */
  readonly #busy = new Set<string>();
  /** The jobs that were taken ahead, the next one last. */
  #ahead: HeldJob[] = [];
  #expected = '';
  /** How many takes in a row have found a job. */
  #streak = 0;

  constructor(concurrency: number, giveBack: (held: HeldJob) => void) {
    this.#slots = concurrency;
    this.#giveBack = giveBack;
  }

  get hasJob(): boolean {
    return this.#ahead.length > 0;
  }

  /** Returns the job that was taken for this token, if there is one. */
  jobFor(token: string): StoredJob | undefined {
    return this.#ahead.at(-1)?.[1] === token ? this.#ahead.pop()![0] : undefined;
  }

  /** Returns the tokens for which a take with this one should bring jobs too. */
  tokensAfter(token: string): string[] {
    if (token !== this.#expected || this.hasJob) return [];
    const count = Math.min(this.#streak - 1, this.#slots - this.#busy.size - 1, MAX_AHEAD);
    return Array.from({ length: count }, (_, at) => tokenAfter(token, at + 1));
  }

  keep(held: HeldJob[]): void {
    if (held.length === 0) return;
    const ahead = (this.#ahead = held.reverse());
    systemRuntime.defer(() => {
      if (this.#ahead === ahead) this.release();
    });
  }

  /** Call it with the outcome of each take. */
  took(token: string, hasJob: boolean): void {
    if (!hasJob) this.#busy.delete(token);
    this.#streak = !hasJob ? 0 : token === this.#expected ? this.#streak + 1 : 1;
    this.#expected = tokenAfter(token, 1);
    if (hasJob && this.#expected !== '') this.#slots = Math.max(this.#slots, this.#busy.add(token).size);
  }

  /** Call it when the job of a slot has ended, and no other has come with the answer. */
  free(token: string): void {
    this.#busy.delete(token);
  }

  /** Gives back the jobs that were taken ahead. The last goes first, because each returns to the front. */
  release(): void {
    if (!this.hasJob) return;
    this.#slots = this.#busy.size;
    for (const held of this.#ahead.splice(0)) this.#giveBack(held);
  }
}

/** Whether a token is of a worker's own loop, and not of a program that takes jobs by hand. */
export function isLoopToken(token: string): boolean {
  return LOOP_TOKEN.test(token);
}

/** Returns the empty string if the token is a program's own. */
function tokenAfter(token: string, steps: number): string {
  const match = LOOP_TOKEN.exec(token);
  return match === null ? '' : `${match[1]!}${Number(match[2]) + steps}`;
}
