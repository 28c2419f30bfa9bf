import type {
  QueueHealth,
  QueueReport,
  WorkFilter,
  WorkList,
  WorkSurvey,
} from '../../protocol/client/work-list.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { workByNamespace } from '../machine/lookups.ts';
import type { Requests } from '../node/8-api/requests/requests.ts';
import { waitUntil } from '../node/0-base/loop/turn-loop.ts';
import { mustLead } from '../node/4-serve-requests/members/config-change.ts';
import { WORK_REQUEST, WORK_SERVICE } from '../node/4-serve-requests/services/no-work.ts';
import type {
  AdminOp,
  NodeService,
  ServiceDefinition,
  ServiceDeps,
} from '../node/4-serve-requests/services/node-service.ts';
import type { Finding } from '../util/finding.ts';
import { yieldToIo } from '../util/runtime.ts';
import { isReplicaCurrent } from './current-replica.ts';
import { NamespaceCheck, type NamespaceWork } from './namespace-check.ts';
import { byUrgency, findingsOf } from './troubles.ts';
import { INTERNALS } from '../node/8-api/requests/internals.ts';

/** How many queues of a namespace a survey has at most. It has fewer if many namespaces are that large. */
const [MIN_KEPT, MAX_KEPT, ALL_KEPT] = [500, 20_000, 100_000];
/** `refresh` waits for so many queues, which take half a second. */
const MAX_AWAITED = 30_000;
/** So many queues of one namespace are checked before it is the turn of the next. */
const TURN = 250;
/** So many queues take some 40 ms, in which the node sends no heartbeat. */
const SLICE = 2500;
/** A survey of more queues than this is reused for a millisecond for each, so that it takes about 1% of the time. */
const ALWAYS_FRESH = 100;
const MAX_LISTED = 500;
/** Keeps a list within a frame. */
const MAX_LISTED_SCHEDULES = 2000;
/** A request waits so long for a new leader to apply its log. */
const REPLAY_MS = 2000;

type WorkMonitorDeps = Pick<
  ServiceDeps,
  'core' | 'state' | 'clock' | 'loop' | 'runtime' | 'logger' | 'waiters'
>;

/** The service that monitors queues. The parts that keep queues bring it to their node. */
export const workHealth: ServiceDefinition = { name: WORK_SERVICE, create: (node) => new WorkMonitor(node) };

/** Returns the monitor of a node; undefined if the node can have no queues. */
export function workMonitorOf(node: Pick<Requests, typeof INTERNALS>): WorkMonitor | undefined {
  const service = node[INTERNALS].service(WORK_SERVICE);
  return service !== undefined && 'survey' in service ? (service as WorkMonitor) : undefined;
}

/** The monitoring of one namespace. */
interface Watched {
  /** Null until the first check has ended. */
  latest: NamespaceWork | null;
  check: NamespaceCheck | null;
  currentUntilMs: number;
}

/**
 * Finds out whether jobs are being done. It reads this node's replica, and only when somebody asks. Namespaces are checked
 * in turns, each at its own pace, so that one with a million queues neither hides nor delays those of the others.
 */
export class WorkMonitor implements NodeService {
  readonly adminOps: Readonly<Record<string, AdminOp>> = {
    work: {
      ...WORK_REQUEST,
      run: (request) => {
        mustLead(this.#node.core);
        const [search, after, namespace] = ['search', 'after', 'namespace'].map((field) =>
          request.has(field) ? request.string(field, 1024) : undefined,
        );
        const limit = request.has('limit') ? request.integer('limit', MAX_LISTED) : undefined;
        if (limit === 0) throw new CordwoodError('BAD_OPTION', 'limit must be at least 1');
        const list = (): Promise<WorkList> => this.list({ search, after, limit }, namespace);
        return this.#hasReplayed ? list() : this.#awaitReplay().then(list);
      },
    },
  };
  readonly #node: WorkMonitorDeps;
  #namespaces = new Map<string | undefined, Watched>();
  /** Null if a check has ended since it was made. */
  #survey: WorkSurvey | null = null;
  #isChecking = false;
  #isUnreadable = false;
  #hasWarned = false;
  #checkedQueues = 0;
  /** The callers of `refresh`, each with the value of `#checkedQueues` at which it stops waiting. */
  #waiting: { readonly until: number; readonly resolve: () => void }[] = [];

  constructor(node: WorkMonitorDeps) {
    this.#node = node;
  }

  /** A node leads before it has applied the entries of earlier terms. Until then, its queues are those of the past. */
  get #hasReplayed(): boolean {
    const { core, state } = this.#node;
    return state.appliedIndex >= core.prevIndex && core.termAt(state.appliedIndex) === core.term;
  }

  async #awaitReplay(): Promise<void> {
    const { core, loop, state } = this.#node;
    const late = 'the leader is still replaying its log: try again';
    try {
      const isOver = (): boolean => core.role !== 'leader' || this.#hasReplayed;
      await waitUntil(loop, isOver, { deadlineMs: loop.now + REPLAY_MS }, late);
    } catch (error) {
      if (!CordwoodError.is(error) || error.code !== 'TIMEOUT') throw error;
      // One that can commit nothing, as on a full disk, still shows what it has.
      if (state.appliedIndex < core.commitIndex) throw new CordwoodError('BUSY', late);
    }
    mustLead(core);
  }

  /** Returns at once. For a namespace that takes more than one slice, it has the last check, while the next is being made. */
  survey(): WorkSurvey {
    this.#beginChecks();
    return this.#latest;
  }

  /** Whether the last survey has all queues of a namespace, which need not exist. */
  isComplete(namespace: string | undefined): boolean {
    const watched = this.#namespaces.get(namespace);
    return !this.#isUnreadable && (watched === undefined || watched.latest?.partial === false);
  }

  get #latest(): WorkSurvey {
    const survey = (this.#survey ??= this.#surveyOf([...this.#namespaces.keys()]));
    return this.#isUnreadable ? { ...survey, partial: true } : survey;
  }

  /** Resolves when `survey` is current, except for namespaces with so many queues that a scrape could time out. */
  refresh(): Promise<void> {
    this.#beginChecks();
    if (!this.#isChecking) return Promise.resolve();
    return new Promise((resolve) =>
      this.#waiting.push({ until: this.#checkedQueues + MAX_AWAITED, resolve }),
    );
  }

  get #timeMs(): number {
    return Math.max(this.#node.clock.read(), this.#node.state.timeMs);
  }

  #surveyOf(namespaces: readonly (string | undefined)[]): WorkSurvey {
    const known = namespaces.filter((name) => this.#namespaces.has(name));
    return surveyOf(
      known.map((name) => [name, this.#namespaces.get(name)!.latest]),
      this.#timeMs,
    );
  }

  #beginChecks(): void {
    const { core, state, runtime, waiters } = this.#node;
    // The state is being replaced. A bad page that is read meanwhile would count as a failure of that, and stop the node.
    if (core.installing) return;
    const [timeMs, nowMs, before] = [this.#timeMs, runtime.now(), this.#namespaces];
    const large = [...before.values()].filter(({ latest }) => (latest?.count ?? 0) > MIN_KEPT).length;
    const maxKept = Math.max(MIN_KEPT, Math.min(MAX_KEPT, Math.floor(ALL_KEPT / large)));
    this.#isUnreadable = false;
    try {
      const all = workByNamespace(state.machine, {
        timeMs,
        waiters: core.role === 'leader' ? waiters.waiting() : null,
      });
      this.#namespaces = new Map();
      for (const [namespace, reports] of all) {
        const watched = before.get(namespace) ?? { latest: null, check: null, currentUntilMs: 0 };
        if (nowMs >= watched.currentUntilMs) watched.check ??= new NamespaceCheck(reports, timeMs, maxKept);
        this.#namespaces.set(namespace, watched);
      }
      if (all.size !== before.size) this.#survey = null;
    } catch (error) {
      this.#isUnreadable = true;
      this.#warn(error);
    }
    if (!this.#isChecking) void this.#checkInTurns();
  }

  async #checkInTurns(): Promise<void> {
    const { core, loop, runtime } = this.#node;
    const ended: Watched[] = [];
    this.#isChecking = true;
    for (let inSlice = 0; ;) {
      const due = [...this.#namespaces.values()].filter(({ check }) => check !== null);
      if (due.length === 0 || loop.stopped || core.installing) break;
      for (const watched of due) {
        const found = this.#step(watched);
        if (watched.check === null) ended.push(watched);
        this.#checkedQueues += found;
        if ((inSlice += found) < SLICE) continue;
        inSlice = 0;
        this.#pace(ended.splice(0));
        this.#release(this.#checkedQueues);
        await yieldToIo(runtime);
        if (this.#node.loop.stopped || this.#node.core.installing) break;
      }
    }
    if (core.installing) for (const watched of this.#namespaces.values()) watched.check = null;
    this.#pace(ended);
    this.#isChecking = false;
    this.#release(Infinity);
  }

  /** Returns how many queues it has checked. */
  #step(watched: Watched): number {
    const check = watched.check!;
    let found = -1;
    try {
      found = check.step(TURN);
    } catch (error) {
      this.#warn(error);
    }
    if (found === TURN) return found;
    watched.latest = check.result(found >= 0);
    watched.check = null;
    this.#survey = null;
    return Math.max(0, found);
  }

  /** Decides how long the results of these checks are reused. A small namespace is checked often, also beside a large one. */
  #pace(ended: readonly Watched[]): void {
    const counts = [...this.#namespaces.values()]
      .map(({ latest }) => latest?.count ?? 0)
      .filter((count) => count > 0);
    const total = counts.reduce((sum, count) => sum + count, 0);
    const nowMs = this.#node.runtime.now();
    for (const watched of ended)
      watched.currentUntilMs =
        total <= ALWAYS_FRESH ? 0 : nowMs + Math.min(total, watched.latest!.count * counts.length);
  }

  #release(checkedQueues: number): void {
    for (const { until, resolve } of this.#waiting) if (until <= checkedQueues) resolve();
    this.#waiting = this.#waiting.filter(({ until }) => until > checkedQueues);
  }

  /** A machine that cannot be read, as on a failing disk, must not hide the state of its node. */
  #warn(error: unknown): void {
    // Once, because every scrape and every open dashboard asks again.
    if (!this.#hasWarned)
      this.#node.logger.warn({ err: error }, 'the queues cannot be read, so they are not monitored');
    this.#hasWarned = true;
  }

  findings(onlyCheap = false): Finding[] {
    return isReplicaCurrent(this.#node) && !onlyCheap ? findingsOf(this.survey().queues) : [];
  }

  /** With a `namespace`, lists only its queues; `''` is the default one. */
  async list({ search = '', limit = 100, after }: WorkFilter, namespace?: string): Promise<WorkList> {
    await this.refresh();
    const { omitted: _, ...survey } =
      namespace === undefined ? this.#latest : this.#surveyOf([namespace || undefined]);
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

function keyOf({ namespace = '', type, name }: QueueReport): string {
  return `${namespace}/${type}/${name}`;
}

/** Otherwise a hundred queues with one trouble would hide the only one with another, or those of another namespace. */
function worstOfEachFirst(sorted: readonly QueueHealth[]): QueueHealth[] {
  const worst = new Map<string, QueueHealth>();
  for (const queue of sorted) {
    const code = queue.troubles[0]?.code;
    if (code === undefined || code === 'QUEUE_PAUSED') break;
    const key = `${code} ${queue.namespace ?? ''}`;
    if (!worst.has(key)) worst.set(key, queue);
  }
  const first = new Set(worst.values());
  return [...first, ...sorted.filter((queue) => !first.has(queue))];
}

function surveyOf(
  all: readonly (readonly [string | undefined, NamespaceWork | null])[],
  nowMs: number,
): WorkSurvey {
  const found = all.flatMap(([namespace, work]) => (work === null ? [] : [{ namespace, ...work }]));
  return {
    timeMs: found.length === 0 ? nowMs : Math.max(...found.map(({ timeMs }) => timeMs)),
    queues: worstOfEachFirst(found.flatMap(({ queues }) => queues).sort(byUrgency)),
    partial: found.length < all.length || found.some(({ partial }) => partial),
    omitted: found
      .filter(({ queues, count }) => queues.length < count)
      .map(({ namespace, queues, count, omittedBacklogs }) => ({
        namespace,
        queues: count - queues.length,
        backlogs: omittedBacklogs,
      })),
  };
}
