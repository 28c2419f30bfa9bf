import { hostname } from 'node:os';
import { performance } from 'node:perf_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import type { PartCalls } from '../../../../client/part-calls.ts';
import type { Runtime } from '../../../../util/runtime.ts';
import { retryCommand } from '../retry-command.ts';
import type { Job } from '../job.ts';

/**
 * The polling interval for code that waits because of a suspect. Suspects are rare, and polling costs other
 * jobs nothing.
 */
export const LOOK_MS = 20;
/**
 * How long a suspect blocks other jobs. This is limited because another job may run for hours, or wait for a
 * job that this process would have to take.
 */
export const EXCLUSIVE_MS = 30_000;
/**
 * How long a suspect waits for other suspects. This is limited because one of them may be waiting for its
 * result.
 */
const LONGEST_WAIT_MS = 600_000;

/** See `JobFeed`. */
interface Feed {
  readonly busy: number;
  readonly held: number;
}

/** The jobs of one call of a handler, of which `count` are suspects. */
interface Trial {
  readonly jobs: readonly Job[];
  readonly count: number;
  readonly atOnce: number;
  sinceMs: number;
}

/**
 * Finds the job that crashes its worker. The cluster marks jobs that were running during two crashes as
 * suspects, and says how many may run at once: fewer after each crash. At 0, a job runs alone, and a crash
 * costs it an attempt. All workers of a thread share one instance, whatever their clients, because they crash
 * together.
 */
export class Suspects {
  /** How the cluster knows these workers, and shows them in the history of a job. */
  readonly workerName: string;
  readonly #feeds = new Set<Feed>();
  readonly #waiting: Trial[] = [];
  #running: Trial[] = [];

  constructor(runtime: Runtime) {
    const start = (runtime.random() & 0xffff).toString(16).padStart(4, '0');
    this.workerName = `${hostName()}:${process.pid}:${start}`;
  }

  /** Registers a feed, and returns a function that removes it. */
  join(feed: Feed): () => void {
    this.#feeds.add(feed);
    return () => void this.#feeds.delete(feed);
  }

  /** How many jobs all these workers have. */
  get held(): number {
    let held = 0;
    for (const feed of this.#feeds) held += feed.held;
    return held;
  }

  /** Whether no jobs may be taken now. */
  get pausesTakes(): boolean {
    if (this.#waiting.length + this.#running.length === 0) return false;
    const nowMs = performance.now();
    const isRecent = ({ sinceMs }: Trial): boolean => nowMs - sinceMs < EXCLUSIVE_MS;
    return (
      this.#waiting.some(isRecent) || this.#stillRunning().some((one) => one.atOnce === 0 && isRecent(one))
    );
  }

  /** Resolves when these jobs may start, or when `isMoot`. They count as running until they are over. */
  async admit(jobs: readonly Job[], isMoot: () => boolean): Promise<void> {
    const limits = jobs.flatMap(({ atOnce }) => atOnce ?? []);
    const trial = { jobs, count: limits.length, atOnce: Math.min(...limits), sinceMs: performance.now() };
    this.#waiting.push(trial);
    while (!isMoot() && !this.#mayStart(trial)) await sleep(LOOK_MS);
    this.#waiting.splice(this.#waiting.indexOf(trial), 1);
    trial.sinceMs = performance.now();
    this.#running.push(trial);
  }

  #mayStart(trial: Trial): boolean {
    const waitedMs = performance.now() - trial.sinceMs;
    if (this.#waiting[0] !== trial) return false;
    if (waitedMs >= LONGEST_WAIT_MS) return true;
    const running = this.#stillRunning();
    const count = sum(running, (one) => one.count) + trial.count;
    if (running.length > 0 && [trial, ...running].some(({ atOnce }) => count > atOnce)) return false;
    if (trial.atOnce > 0 || waitedMs >= EXCLUSIVE_MS) return true;
    const waiting = sum(this.#waiting, ({ jobs }) => jobs.filter(isOpen).length);
    return sum([...this.#feeds], ({ busy }) => busy) === waiting;
  }

  #stillRunning(): readonly Trial[] {
    return (this.#running = this.#running.filter(({ jobs }) => jobs.some(isOpen)));
  }
}

/**
 * Tells the cluster that a suspect begins to run alone. If the token lacks the permission for that, the job
 * runs anyway, or it would never run.
 */
export async function beginAlone(job: Job, stopped: AbortSignal): Promise<void> {
  const refusal = await retryCommand(job, stopped, () => job.begin());
  if (refusal === null) return;
  job.lease.noteRefusal(refusal.error);
  if (job.lease.forbidden === undefined) job.lose();
}

const ofThreads = new WeakMap<object, Suspects>();

export function suspectsOf({ runtime }: PartCalls): Suspects {
  const thread = runtime.thread?.() ?? runtime;
  if (!ofThreads.has(thread)) ofThreads.set(thread, new Suspects(runtime));
  return ofThreads.get(thread)!;
}

function hostName(): string {
  try {
    return hostname()
      .replace(/[^!-~]/g, '_')
      .slice(0, 64);
  } catch {
    // Deno asks for a permission.
    return 'unknown';
  }
}

function isOpen(job: Job): boolean {
  return job.end === null;
}

function sum<Item>(items: readonly Item[], numberOf: (item: Item) => number): number {
  return items.reduce((total, item) => total + numberOf(item), 0);
}
