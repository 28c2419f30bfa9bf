import type { JobJson, JobsOptions, KeepJobs } from 'bullmq';
import { badArgument, CordwoodError } from '../../../../protocol/errors.ts';
import { shown } from '../../../util/check-options.ts';
import {
  type Deduplication,
  type EventId,
  type EventRun,
  type Failure,
  type Iteration,
  List,
  LISTS,
  type NewJob,
  type NoJob,
  type Parent,
  type QueueEvent,
  Refusal,
  type Retention,
  type Scheduler,
  type StoredJob,
} from '../state/calls.ts';

/* Conversions between BullMQ's values and those of the part. Only types are imported from BullMQ, so any version 6 will do. */

/** Returns any value as a text that UTF-8 can hold, as a Redis client sends it. */
export function toText(value: unknown): string {
  return String(value).replaceAll(/\p{Surrogate}/gu, '\ufffd');
}

/**
 * Programs in JavaScript take numbers from the environment and from URLs, as texts, and Redis accepts them.
 *
 * @throws TypeError that names the option
 */
export function toNumber(value: unknown, option: string): number {
  const number = Number(value);
  if (Number.isNaN(number))
    throw badArgument(new TypeError(`${option} must be a number, not ${shown(value)}`));
  return number;
}

/** A text that is longer would not fit into a request together with others. */
const MAX_TEXT_BYTES = 1 << 20;
const CUT = '… (cut)';

/** Returns a text, or its beginning if it has more than `maxBytes`. */
export function toShortText(value: unknown, maxBytes: number = 3 * MAX_TEXT_BYTES): string {
  const text = toText(value ?? '');
  if (text.length * 3 <= maxBytes || Buffer.byteLength(text) <= maxBytes) return text;
  return Buffer.from(text.slice(0, maxBytes)).toString('utf8', 0, maxBytes) + CUT;
}

export function toNewJob(job: JobJson, id: string | undefined, awaitsChildren: boolean | undefined): NewJob {
  const { opts, parent, repeatJobKey } = job;
  const { delay, priority, lifo, deduplication } = opts;
  const isPlain = !(delay || priority || lifo || awaitsChildren || parent || repeatJobKey || deduplication);
  const placement = isPlain
    ? null
    : {
        delay: delay ? Math.ceil(toNumber(delay, 'delay')) : undefined,
        priority: priority ? toNumber(priority, 'priority') : undefined,
        lifo: toFlag(lifo),
        awaitsChildren,
        parent: parent && toParent(parent),
        scheduler: repeatJobKey ? toText(repeatJobKey) : undefined,
        deduplication: deduplication ? toDeduplication(deduplication) : undefined,
      };
  const timestamp = toNumber(job.timestamp, 'timestamp');
  return [id ? toText(id) : null, toText(job.name), job.data, toOptions(opts), timestamp, placement];
}

/** Like `toNumber`, for an option that does nothing unless it is a number. */
export function toAnyNumber(value: unknown): number {
  return Number(value);
}

export function toBoolean(value: unknown): boolean {
  return Boolean(value);
}

function toFlag(value: unknown): true | undefined {
  return value ? true : undefined;
}

export function toParent({ id, queueKey, fpof, cpof, idof, rdof }: NonNullable<JobJson['parent']>): Parent {
  const flags = { fpof: toFlag(fpof), cpof: toFlag(cpof), idof: toFlag(idof), rdof: toFlag(rdof) };
  return { id: toText(id), queueKey: toText(queueKey), ...flags };
}

function toDeduplication({
  id,
  ttl,
  extend,
  replace,
  reschedule,
  keepLastIfActive,
}: Deduplication): Deduplication {
  return {
    id: toText(id),
    ttl: ttl ? toNumber(ttl, 'deduplication.ttl') : undefined,
    extend: toFlag(extend),
    replace: toFlag(replace),
    reschedule: toFlag(reschedule),
    keepLastIfActive: toFlag(keepLastIfActive),
  };
}

export function toJobJson(job: StoredJob): JobJson {
  // prettier-ignore
  const [
    id, name, data, options, timestamp, delay, priority, attemptsStarted, attemptsMade, processedOn, finishedOn,
    returnValue, details,
  ] = job;
  const parent = details?.parent;
  // BullMQ's type requires fields that its own store leaves undefined.
  return {
    id,
    name,
    data,
    opts: JSON.parse(options) as JobsOptions,
    progress: details?.progress === undefined ? 0 : (JSON.parse(details.progress) as JobJson['progress']),
    delay,
    priority,
    timestamp,
    attemptsStarted,
    attemptsMade,
    stalledCounter: details?.stalls ?? 0,
    finishedOn: finishedOn || undefined,
    processedOn: processedOn || undefined,
    repeatJobKey: details?.scheduler,
    debounceId: details?.deduplicationId,
    deduplicationId: details?.deduplicationId,
    failedReason: details?.failedReason,
    deferredFailure: details?.deferredFailure,
    stacktrace: details?.stacktrace,
    returnvalue: returnValue ?? undefined,
    parentKey: parent && `${parent.queueKey}:${parent.id}`,
    parent,
    processedBy: details?.processedBy,
  } as JobJson;
}

/** The reverse of `toJobJson`, for a job of another store. */
export function toStoredJob(job: JobJson): StoredJob {
  const [failedReason, stacktrace] = toFailure({ ...job });
  const details = {
    parent: job.parent && toParent(job.parent),
    scheduler: job.repeatJobKey,
    deduplicationId: job.deduplicationId,
    progress: job.progress === 0 ? undefined : JSON.stringify(job.progress),
    failedReason: failedReason ?? undefined,
    stacktrace: stacktrace ?? undefined,
    deferredFailure: job.deferredFailure,
    stalls: job.stalledCounter || undefined,
    processedBy: job.processedBy,
  };
  const { delay, priority, attemptsStarted, attemptsMade, processedOn, finishedOn } = job;
  // prettier-ignore
  return [
    job.id, job.name || '', job.data, JSON.stringify(job.opts), job.timestamp || 0, delay || 0, priority || 0,
    attemptsStarted || 0, attemptsMade || 0, processedOn || 0, finishedOn || 0, job.returnvalue || null, details,
  ];
}

/** Returns what a worker expects after a take: the job and its id, or the rate limit and the next delayed job's time. */
export function toNext(next: StoredJob | NoJob | 0): unknown[] {
  if (next === 0) return [];
  return next.length === 2 ? [null, 0, next[0], next[1]] : [toJobJson(next), next[0], 0, 0];
}

/** What is no number keeps all jobs. An error here would fail a job that has succeeded. */
export function toRetention(keep: boolean | number | string | KeepJobs | null | undefined): Retention | null {
  if (keep === undefined || keep === null || keep === false || keep === '') return null;
  if (typeof keep !== 'object') return [keep === true || keep === 'true' ? 0 : toAnyNumber(keep), null, 0];
  const { count, age, limit } = keep as Partial<Record<'count' | 'age' | 'limit', number | null>>;
  return [
    toAnyNumber(count ?? -1),
    age === undefined || age === null ? null : age * 1000,
    toAnyNumber(limit ?? 1000),
  ];
}

/** The reason and the stack traces are cut to about `maxBytes` each: an error may hold a whole response. */
export function toFailure(
  fields: Readonly<Record<string, unknown>> = {},
  maxBytes: number = MAX_TEXT_BYTES,
): Failure {
  const { failedReason, stacktrace } = fields;
  return [
    failedReason === undefined ? null : toShortText(failedReason, maxBytes),
    typeof stacktrace === 'string' ? toShortTraces(stacktrace, maxBytes) : null,
  ];
}

/** `json` is a list with a trace for each attempt. */
function toShortTraces(json: string, maxBytes: number): string {
  let short = json;
  for (let room = maxBytes; Buffer.byteLength(short) > maxBytes; room >>= 1) {
    const traces = (JSON.parse(json) as unknown[]).slice(-Math.max(room >> 7, 1));
    short =
      room === 0
        ? '[]'
        : JSON.stringify(traces.map((trace) => toShortText(trace, Math.floor(room / traces.length))));
  }
  return short;
}

/** Redis keeps no nulls in options, and BullMQ hands them back to the program. */
export function toOptions(options: object): string {
  const json = JSON.stringify(options);
  return json.includes('null') ? JSON.stringify(options, (_, value: unknown) => value ?? undefined) : json;
}

export function toIteration(dueMs: number | null | undefined, options: JobsOptions): Iteration {
  const { repeat } = options as { readonly repeat?: { readonly offset?: number | null } };
  return {
    dueMs: dueMs === undefined || dueMs === null ? null : toNumber(dueMs, 'the time of the next run'),
    options: toOptions({ ...options, jobId: undefined, delay: undefined }),
    offset: toNumber(repeat?.offset ?? 0, 'offset'),
    priority: toNumber(options.priority ?? 0, 'priority'),
    lifo: Boolean(options.lifo),
  };
}

/** Returns a scheduler as Redis keeps it: all values are texts. */
export function toSchedulerFields(scheduler: Scheduler | null): Record<string, string> {
  if (scheduler === null) return {};
  const { iterations, data, options } = scheduler;
  const unlessEmpty = (json: string): string | undefined => (json === '{}' ? undefined : json);
  const renamed = { ic: iterations, data: unlessEmpty(data), opts: unlessEmpty(options) };
  const fields = { ...scheduler, ...renamed, next: undefined, iterations: undefined, options: undefined };
  return Object.fromEntries(
    Object.entries(fields).flatMap(([name, value]) => (value === undefined ? [] : [[name, String(value)]])),
  );
}

/** The reverse of `toSchedulerFields`. */
export function fromSchedulerFields(fields: Readonly<Record<string, string>>, next: number): Scheduler {
  const { name = '', pattern, tz, data = '{}', opts: options = '{}' } = fields;
  const [every, offset, limit, startDate, endDate, iterations = 1] = [
    'every',
    'offset',
    'limit',
    'startDate',
    'endDate',
    'ic',
  ].map((field) => (fields[field] === undefined ? undefined : Number(fields[field])));
  return { name, pattern, tz, every, offset, limit, startDate, endDate, data, options, next, iterations };
}

/** Returns null for a list that does not exist here, such as `paused`. */
export function toList(state: string): List | null {
  const list = LISTS.indexOf((state === 'waiting' ? 'wait' : state) as (typeof LISTS)[number]);
  return list < 0 ? null : (list as List);
}

export function toState(list: List | null): string {
  return list === null ? 'unknown' : list === List.wait ? 'waiting' : LISTS[list];
}

export function toEventId(id: string): EventId {
  const match = /^(\d+)(?:-(\d+))?$/.exec(id);
  if (match === null) throw new TypeError(`An event ID must have the form 1767225600000-7, not "${id}".`);
  return [Number(match[1]), Number(match[2] ?? 0)];
}

/** Returns the events after `after` as the entries of a Redis stream. */
export function toEntries(runs: readonly EventRun[], trimmed: number, after: EventId): [string, string[]][] {
  const entries: [string, string[]][] = [];
  for (const [ms, last, json] of runs) {
    const events = JSON.parse(json) as QueueEvent[];
    let number = last - events.length;
    for (const [event, jobId, ...fields] of events) {
      if (++number <= trimmed || (ms === after[0] && number <= after[1])) continue;
      const head = jobId === null ? ['event', event] : ['event', event, 'jobId', jobId];
      entries.push([`${ms}-${number}`, head.concat(fields.map(String))]);
    }
  }
  return entries;
}

export interface Subject {
  readonly jobId?: string | undefined;
  readonly parentKey?: string | undefined;
  readonly state?: string | undefined;
}

/** Returns the error of BullMQ's Redis store, to the letter: programs match these texts. */
function toError(code: number, command: string, { jobId, parentKey, state }: Subject): Error {
  const messages: Readonly<Record<number, string>> = {
    [Refusal.noJob]: `Missing key for job ${jobId}. ${command}`,
    [Refusal.noLock]: `Missing lock for job ${jobId}. ${command}`,
    [Refusal.wrongState]: `Job ${jobId} is not in the ${state} state. ${command}`,
    [Refusal.pendingChildren]: `Job ${jobId} has pending dependencies. ${command}`,
    [Refusal.noParent]: `Missing key for parent job ${parentKey}. ${command}`,
    [Refusal.otherLock]: `Lock mismatch for job ${jobId}. Cmd ${command} from ${state}`,
    [Refusal.otherParent]: `The parent job ${parentKey} cannot be replaced. ${command}`,
    [Refusal.scheduled]: `Job ${jobId} belongs to a job scheduler and cannot be removed directly. ${command}`,
    [Refusal.failedChildren]: `Cannot complete job ${jobId} because it has at least one failed child. ${command}`,
    [Refusal.idTaken]: `Cannot create job scheduler iteration - job ID already exists. ${command}`,
    [Refusal.slotsTaken]: `Cannot create job scheduler iteration - current and next time slots already have jobs. ${command}`,
  };
  const error = new Error(messages[code] ?? `Unknown code ${code} error for ${jobId}. ${command}`);
  // By this name, BullMQ knows that another attempt is of no use.
  if (code === Refusal.failedChildren) error.name = 'UnrecoverableError';
  return Object.assign(error, { code });
}

export type Accepted<T> = T extends number ? (`${T}` extends `-${string}` ? never : T) : T;

/** Returns the result of a command, or throws BullMQ's error if it is a `Refusal`. */
export function accepted<T>(result: T, command: string, subject: Subject): Accepted<T> {
  if (typeof result === 'number' && result < 0) throw toError(result, command, subject);
  return result as Accepted<T>;
}

export function isTooLarge(error: unknown): boolean {
  return CordwoodError.is(error) && error.code === 'TOO_LARGE' && error.outcome !== 'unknown';
}

/** Returns `error`, which says what was too large if that is its reason. */
export function named(error: unknown, what: string): unknown {
  if (isTooLarge(error)) (error as Error).message = `${what} is too large: ${(error as Error).message}`;
  return error;
}
