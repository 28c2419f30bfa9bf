import { decode } from '@msgpack/msgpack';
import { Status } from '../../../protocol/constants.ts';
import { QueueOp } from '../../../lib/data/queues/operations.ts';

interface KnownJob {
  readonly key: string | null;
  /** Empty: none. */
  readonly group: string;
  readonly priority: number;
  tries: number;
  /** Token of the last take; 0: it was never taken, or has been given up since. */
  token: number;
  /** Until when the holder of the token has it. */
  endMs: number;
  /** Whether the job can certainly be taken. After delays and leases that ended, only the machine knows. */
  isWaiting: boolean;
  /** Whether it may be among the failed ones, where it holds no key and has no order. */
  mayHaveFailed: boolean;
  /** Whether its holder may acknowledge it after the end of the lease. */
  mayBeLate: boolean;
}

type PushFields = [
  value: unknown,
  delayMs?: number | null,
  key?: string | null,
  group?: string | null,
  priority?: number,
];

const MAX_TRIES = 5;
/** A minute, and what the machine adds to it as a margin and by rounding up. */
const MINUTE_MS = 60_000;
const ROUNDING_MS = 1300;
/** The jobs that workers have at an election count as begun so long after it. */
const GRACE_MS = 5000;

/**
 * What must be true of a queue whatever happens, checked from outside by the commands and their answers: no job has two
 * holders, none is lost or comes back after its ack, the order is kept, and a key stands for one job. Groups keep
 * their limits, and none gets two turns while another one is ready.
 */
export class QueueRules {
  checked = 0;
  /** How often a rule for groups had something to decide. */
  readonly seen = { priorities: 0, turns: 0, limits: 0 };
  /** Set when the machine learns that. */
  isRelease2 = false;
  #maxTaken = Infinity;
  #perMinute = Infinity;
  /** The takes since there have been limits. */
  readonly #starts: { readonly group: string; readonly timeMs: number }[] = [];
  /** The attempts that may count a second time, because of an election. */
  readonly #recounted: { readonly group: string; readonly timeMs: number }[] = [];
  /** For each group that is ready, the groups that have had a turn meanwhile. */
  readonly #passed = new Map<string, Set<string>>();
  readonly #queue: string;
  readonly #jobs = new Map<number, KnownJob>();
  #revision = 0;
  #lastId = 0;

  constructor(queue: string) {
    this.#queue = queue;
  }

  /** Checks a command when the first replica runs it. */
  check(
    bytes: Uint8Array,
    status: number,
    answer: Uint8Array,
    { revision, timeMs }: { readonly revision: number; readonly timeMs: number },
  ): void {
    if (revision <= this.#revision) return;
    this.#revision = revision;
    const [op, queue, ...fields] = decode(bytes) as [number, string, ...unknown[]];
    if (queue !== this.#queue) return;
    this.checked++;
    const result = decode(answer);
    if (op === QueueOp.push) this.#push(result as number, fields as PushFields);
    else if (op === QueueOp.set) this.#set(fields[0] as number[]);
    else if (op === QueueOp.take) this.#take(status, result, revision, timeMs);
    else this.#settle(op, status, fields as [number, number, unknown], result, timeMs);
  }

  /** Called when the first replica learns of a new leader. */
  noteLeader({ revision, timeMs }: { readonly revision: number; readonly timeMs: number }): void {
    if (revision <= this.#revision) return;
    this.#revision = revision;
    for (const { group, token } of this.#jobs.values())
      if (token > 0) this.#recounted.push({ group, timeMs: timeMs + GRACE_MS });
  }

  /** Checks how many jobs there are in the end. */
  checkEnd(count: number): void {
    if (count !== this.#jobs.size)
      throw new Error(`${this.#jobs.size} jobs are not done, and ${count} are there`);
  }

  #set(settings: readonly number[]): void {
    [this.#maxTaken, this.#perMinute] = settings.slice(7) as [number, number];
    this.#passed.clear();
  }

  #push(id: number, [, delayMs, key = null, group, priority = 0]: PushFields): void {
    const before = this.#jobs.get(id);
    if (before !== undefined) {
      if (key === null || before.key !== key) throw new Error(`job ${id} was pushed twice`);
      return;
    }
    if (id <= this.#lastId) throw new Error(`job ${id} came after ${this.#lastId}`);
    const same = [...this.#jobs].find(([, job]) => key !== null && job.key === key && !job.mayHaveFailed);
    if (same !== undefined) throw new Error(`jobs ${same[0]} and ${id} have the same key`);
    this.#lastId = id;
    const isWaiting = !((delayMs ?? 0) > 0);
    this.#jobs.set(id, {
      key,
      group: group ?? '',
      priority,
      tries: 0,
      token: 0,
      endMs: 0,
      isWaiting,
      mayHaveFailed: false,
      mayBeLate: false,
    });
  }

  #take(status: number, result: unknown, revision: number, timeMs: number): void {
    const waiting = [...this.#jobs].filter(([, job]) => job.isWaiting);
    const groups = [...new Set(waiting.map(([, job]) => job.group))];
    const ready = groups.filter((group) => this.#hasRoom(group, timeMs, 'certainly'));
    if (ready.length < groups.length) this.seen.limits++;
    if (status === Status.empty) {
      if (ready.length > 0) throw new Error(`a job of the group "${ready[0]}" waits, and is not found`);
      return;
    }
    const [id, token, tries, leaseMs] = result as [number, number, number, number];
    const job = this.#jobs.get(id);
    if (job === undefined) throw new Error(`job ${id} came again after its ack`);
    for (const [otherId, { group, priority }] of waiting) {
      if (group !== job.group) continue;
      if (priority > job.priority || (priority === job.priority && otherId < id))
        throw new Error(`job ${id} came before ${otherId}`);
      if (otherId < id) this.seen.priorities++;
    }
    if (job.token > 0 && timeMs < job.endMs) throw new Error(`job ${id} has two holders`);
    if (token !== revision) throw new Error(`job ${id} has an old token`);
    if (tries !== job.tries + 1)
      throw new Error(`job ${id} was taken ${job.tries + 1} times, and says ${tries}`);
    this.#checkTurn(job.group, ready, timeMs);
    Object.assign(job, {
      tries,
      token,
      endMs: timeMs + leaseMs,
      isWaiting: false,
      mayBeLate: this.isRelease2,
    });
    job.mayHaveFailed = tries >= MAX_TRIES;
  }

  #checkTurn(group: string, ready: readonly string[], timeMs: number): void {
    if (!this.#hasRoom(group, timeMs, 'possibly')) throw new Error(`the group "${group}" is past its limit`);
    if (this.#perMinute < Infinity) this.#starts.push({ group, timeMs });
    this.#passed.delete(group);
    for (const other of ready.filter((one) => one !== group)) {
      const passed = this.#passed.get(other) ?? new Set();
      if (passed.has(group)) throw new Error(`the group "${group}" had two turns before "${other}"`);
      this.#passed.set(other, passed.add(group));
      this.seen.turns++;
    }
  }

  /** Whether a group's limits allow another take. Only the machine knows when exactly a lease or a minute has ended. */
  #hasRoom(group: string, timeMs: number, how: 'certainly' | 'possibly'): boolean {
    if (group === '') return true;
    const isSure = how === 'certainly';
    const held = [...this.#jobs.values()].filter(
      (job) => job.group === group && job.token > 0 && (isSure || timeMs < job.endMs),
    );
    const sinceMs = timeMs - MINUTE_MS - (isSure ? ROUNDING_MS : 0);
    const started = [...this.#starts, ...(isSure ? this.#recounted : [])].filter(
      (start) => start.group === group && start.timeMs > sinceMs,
    );
    return held.length < this.#maxTaken && started.length < this.#perMinute;
  }

  #settle(
    op: number,
    status: number,
    [id, token]: [number, number, unknown],
    result: unknown,
    timeMs: number,
  ): void {
    const job = this.#jobs.get(id);
    const isHolder = job !== undefined && job.token === token;
    if (status !== Status.ok) {
      if (isHolder && (timeMs < job.endMs || (op === QueueOp.ack && job.mayBeLate)))
        throw new Error(`the holder of job ${id} was refused`);
      if ((status === Status.notFound) !== (job === undefined))
        throw new Error(`job ${id} is ${job ? 'not ' : ''}done, and a report on it got the status ${status}`);
      return;
    }
    if (!isHolder) throw new Error(`a late answer for job ${id} counted`);
    if (op === QueueOp.ack) this.#jobs.delete(id);
    else if (op === QueueOp.extend) job.endMs = timeMs + (result as number);
    else {
      if (op === QueueOp.giveBack) job.tries--;
      job.token = 0;
      // A late `giveBack` may find the job failed, and its key in use. It is then delayed.
      const sharesKey =
        job.key !== null && [...this.#jobs.values()].some((other) => other !== job && other.key === job.key);
      job.isWaiting = op === QueueOp.giveBack && !sharesKey;
      job.mayHaveFailed = op === QueueOp.fail && result === null;
    }
  }
}
