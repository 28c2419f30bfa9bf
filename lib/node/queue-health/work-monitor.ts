import { workOf } from '../../machine/questions.ts';
import type { QueueReport } from '../../machine/work-report.ts';
import type { Finding } from '../../util/finding.ts';
import type { CommonDeps } from '../common-deps.ts';
import type { Waiters } from '../requests/waiters.ts';
import { findingsOf, type QueueHealth, TROUBLES, troublesOf } from './troubles.ts';
import { yieldToIo } from '../../util/runtime.ts';

const MAX_CHECKED = 20_000;
/** So many queues take some 40 ms, in which the node sends no heartbeat. */
const SLICE = 2500;
/** A survey of more queues than this is reused for a millisecond for each, so that it takes about 1% of the time. */
const ALWAYS_FRESH = 100;
export const MAX_LISTED = 500;
/** Keeps a list within a frame. */
const MAX_LISTED_SCHEDULES = 2000;

/** The queues of a cluster. */
export interface WorkSurvey {
  /** When it was made, by the cluster's clock. */
  readonly timeMs: number;
  /** The troubled ones first, then those that have jobs. */
  readonly queues: readonly QueueHealth[];
  /** Whether there are too many queues to check them all. */
  readonly partial: boolean;
}

export interface WorkFilter {
  /** Only queues whose name contains this. */
  readonly search?: string | undefined;
  /** Default 100, at most 500. */
  readonly limit?: number | undefined;
  /** Lists by name, not by trouble: `''` for the first page, then the `next` of the one before. */
  readonly after?: string | undefined;
}

/** The answer to `GET /v1/work`. */
export interface WorkList extends WorkSurvey {
  /** How many queues match, and how many of these are in trouble. */
  readonly total: number;
  readonly troubled: number;
  /** With `after`: where the next page begins; null after the last. */
  readonly next: string | null;
}

type WorkMonitorDeps = Pick<CommonDeps, 'core' | 'state' | 'clock' | 'loop' | 'runtime' | 'logger'> & {
  readonly waiters: Waiters;
};

/** Finds out whether jobs are being done. It reads this node's replica, and only when somebody asks. */
export class WorkMonitor {
  readonly #node: WorkMonitorDeps;
  #latest: WorkSurvey = { timeMs: 0, queues: [], partial: true };
  #currentUntilMs = 0;
  #hasWarned = false;
  #refreshed = Promise.resolve();

  constructor(node: WorkMonitorDeps) {
    this.#node = node;
  }

  /** Returns at once. With more queues than one slice, that is the last survey, while the next one is being made. */
  survey(): WorkSurvey {
    void this.refresh();
    return this.#latest;
  }

  /** Resolves when `survey` is current. */
  refresh(): Promise<void> {
    if (this.#node.runtime.now() >= this.#currentUntilMs) this.#refreshed = this.#check();
    return this.#refreshed;
  }

  async #check(): Promise<void> {
    const { core, state, clock, loop, runtime, waiters } = this.#node;
    const timeMs = Math.max(clock.read(), state.timeMs);
    const context = { timeMs, waiters: core.role === 'leader' ? waiters.waiting() : null };
    const queues: QueueHealth[] = [];
    let partial = false;
    this.#currentUntilMs = Infinity;
    try {
      for (const { hasIdleWorker: _, ...queue } of workOf(state.machine, context)) {
        if ((partial = queues.length === MAX_CHECKED || loop.stopped)) break;
        if (queues.push({ ...queue, troubles: troublesOf(queue, timeMs) }) % SLICE === 0)
          await yieldToIo(runtime);
      }
    } catch (error) {
      // A machine that cannot be read, as on a failing disk, must not hide the state of its node.
      partial = true;
      // Once, because every scrape and every open dashboard asks again.
      if (!this.#hasWarned)
        this.#node.logger.warn({ err: error }, 'the queues cannot be read, so they are not monitored');
      this.#hasWarned = true;
    }
    this.#latest = { timeMs, queues: worstOfEachFirst(queues.sort(byUrgency)), partial };
    this.#currentUntilMs = queues.length > ALWAYS_FRESH ? runtime.now() + queues.length : 0;
  }

  /** Without a leader no work can be done, and a replica that is behind shows jobs that are long done. */
  findings(): Finding[] {
    const { core, state } = this.#node;
    const isCurrent = core.leader !== 0 && core.commitIndex - state.appliedIndex <= MAX_LAG_ENTRIES;
    return isCurrent ? findingsOf(this.survey().queues) : [];
  }

  /** With a `namespace`, lists only its queues; `''` is the default one. */
  async list({ search = '', limit = 100, after }: WorkFilter, namespace?: string): Promise<WorkList> {
    await this.refresh();
    const survey = this.#latest;
    let queues = survey.queues.filter(({ name }) => name.includes(search));
    if (namespace !== undefined)
      queues = queues.flatMap(({ namespace: own = '', ...queue }) => (own === namespace ? [queue] : []));
    const total = queues.length;
    const troubled = queues.filter(({ troubles }) => troubles.length > 0).length;
    if (after !== undefined)
      queues = queues.filter((queue) => keyOf(queue) > after).sort((a, b) => (keyOf(a) < keyOf(b) ? -1 : 1));
    let room = MAX_LISTED_SCHEDULES;
    const page = queues.slice(0, limit).map((queue) => {
      const schedules = queue.schedules.toSorted((a, b) => b.failures - a.failures).slice(0, room);
      room -= schedules.length;
      return { ...queue, schedules };
    });
    const next = after !== undefined && queues.length > page.length ? keyOf(page.at(-1)!) : null;
    return { ...survey, queues: page, total, troubled, next };
  }
}

const MAX_LAG_ENTRIES = 1000;

function keyOf({ namespace = '', type, name }: QueueReport): string {
  return `${namespace}/${type}/${name}`;
}

/** Otherwise a hundred queues with one trouble would hide the only one with another. */
function worstOfEachFirst(sorted: readonly QueueHealth[]): QueueHealth[] {
  const serious = TROUBLES.filter((code) => code !== 'QUEUE_PAUSED');
  const worst = serious.flatMap((code) => sorted.find(({ troubles }) => troubles[0]?.code === code) ?? []);
  return [...worst, ...sorted.filter((queue) => !worst.includes(queue))];
}

/** Queues without trouble keep their order, so that lists and metrics do not change with every job. */
function byUrgency(a: QueueHealth, b: QueueHealth): number {
  const order = rankOf(a) - rankOf(b);
  if (order !== 0 || a.troubles.length === 0) return order;
  return b.jobs.waiting + b.jobs.failed - a.jobs.waiting - a.jobs.failed;
}

function rankOf({ troubles: [worst], jobs, workers = 0, schedules }: QueueHealth): number {
  if (worst !== undefined) return TROUBLES.indexOf(worst.code);
  const isInUse = jobs.waiting + jobs.delayed + jobs.taken + workers + schedules.length > 0;
  return TROUBLES.length + (isInUse ? 0 : 1);
}
