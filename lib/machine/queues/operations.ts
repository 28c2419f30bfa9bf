import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import { badArgument, CordwoodError } from '../../../protocol/errors.ts';
import { QueueOp } from '../../../protocol/machines/queues.ts';
import { writeValue } from '../../../protocol/msgpack/msgpack.ts';
import { decodeOrKeep, machineError } from '../shared/answer-value.ts';
import { Cron } from './cron.ts';
import { FIRST_SETTINGS, type RULE_SETTINGS, SETTINGS } from './queue-settings.ts';
import { plan, UNPLANNED } from './schedules.ts';

/*
 * Encodes commands and queries for queues, and decodes the answers for callers. The queues themselves read commands in
 * place (`QueueCommand`).
 */

/** The number of jobs of a queue in each state. */
export interface QueueInfo {
  readonly name: string;
  /** Jobs that can be taken now. */
  readonly waiting: number;
  /** Jobs that are not due yet. */
  readonly delayed: number;
  /** Jobs that workers have. */
  readonly taken: number;
  /** Jobs that have failed for good. */
  readonly failed: number;
}

/** The settings of a queue. An omitted setting keeps its value. */
export interface QueueSettings {
  /** Length of a worker's lease if it does not ask for another one. Default 30 s. */
  readonly leaseMs?: number | undefined;
  /** How often a job is tried. Default 5. */
  readonly maxTries?: number | undefined;
  /** Pause after the first failure. It doubles with each further one. Default 1 s. */
  readonly backoffMs?: number | undefined;
  /** The longest such pause. Default 1 h. */
  readonly maxBackoffMs?: number | undefined;
  /**
   * Maximum number of jobs in the queue, in all states together. Further ones are refused with `LIMIT`. Default 0: no
   * limit.
   */
  readonly maxJobs?: number | undefined;
  /**
   * Maximum number of jobs that all workers together have at a time. With 1 and `backoffMs: 0`, a job is taken only
   * when the one before it is done or has failed for good. Default 0: no limit.
   */
  readonly maxTaken?: number | undefined;
  /** Maximum number of tries that begin in any minute. Default 0: no limit. */
  readonly perMinute?: number | undefined;
  /** Like `maxTaken`, for each group. */
  readonly groupMaxTaken?: number | undefined;
  /** Like `perMinute`, for each group. */
  readonly groupPerMinute?: number | undefined;
  /** A try that takes longer has failed, even if its worker renews the lease. Default 0: no limit. */
  readonly timeLimitMs?: number | undefined;
  /** How long the result of each job is kept. Default 0: only for jobs that ask for it. */
  readonly keepResultMs?: number | undefined;
}

/** The settings from `perMinute` on are left out until the queue has used one of them, a group or a priority. */
export type QueueStatus = QueueInfo & {
  readonly settings: QueueSettings & Required<Omit<QueueSettings, (typeof RULE_SETTINGS)[number]>>;
};

/** A job that has failed as often as the queue allows. */
export interface FailedJob<Value = unknown> {
  readonly id: number;
  readonly value: Value;
  readonly tries: number;
  /** The error that the last worker reported, or a note that its lease ended. */
  readonly reason: string;
  /** When it failed, on the cluster's clock, in milliseconds since 1970. */
  readonly failedMs: number;
}

/** The times of recurring jobs, in one of two forms. */
export type Recurrence =
  | { readonly everyMs: number; readonly cron?: undefined; readonly tz?: undefined }
  | {
      /** Minute, hour, day, month and day of the week; or `@hourly`, `@daily`, `@weekly`, `@monthly`, `@yearly`. */
      readonly cron: string;
      /** The time zone, such as `Europe/Berlin`. Default: UTC. */
      readonly tz?: string | undefined;
      readonly everyMs?: undefined;
    };

/** A `Recurrence` as it is sent. */
export type SentRule = number | string | readonly [cron: string, tz: string];

export type Schedule<Value = unknown> = Recurrence & {
  readonly name: string;
  readonly value: Value;
  /** When the next job is due, in milliseconds since 1970; 0 if the node does not know the time zone. */
  readonly nextMs: number;
};

/** A job as a worker gets it. */
export interface TakenJob<Value = unknown> {
  readonly id: number;
  readonly token: number;
  readonly tries: number;
  readonly leaseMs: number;
  readonly value: Value;
}

/** Writes a push. `writeBody` writes the value. */
export function writePush(
  out: ByteWriter,
  queue: string,
  writeBody: (out: ByteWriter) => void,
  delayMs?: number,
  key?: string,
): void {
  const elements = key !== undefined ? 5 : delayMs !== undefined ? 4 : 3;
  out.u8(0x90 | elements).u8(QueueOp.push);
  writeValue(out, named(queue));
  writeBody(out);
  if (elements > 3) writeValue(out, delayMs ?? null);
  if (elements > 4) writeValue(out, key);
}

/** Writes any other command or query that begins with the name of a queue. */
export function writeQueueOp(out: ByteWriter, op: QueueOp, queue: string, ...fields: unknown[]): void {
  while (fields.length > 0 && fields.at(-1) === undefined) fields.pop();
  out.u8(0x90 | (2 + fields.length)).u8(op);
  writeValue(out, named(queue));
  for (const field of fields) writeValue(out, field);
}

function named(queue: string): string {
  if (typeof queue !== 'string') throw new TypeError('the name of a queue must be a string');
  return queue;
}

/** Converts the settings to the form in which they are sent. */
export function settingsOf(settings: QueueSettings): (number | null)[] {
  const values = SETTINGS.map(([name]) => settings[name] ?? null);
  // Nodes of earlier versions accept only the first ones.
  while (values.length > FIRST_SETTINGS && values.at(-1) === null) values.pop();
  return values;
}

/**
 * Converts the rule of a schedule to the form in which it is sent. Its zone is checked here, because replicas may
 * disagree about which zones exist.
 */
export function ruleOf({
  cron,
  everyMs,
  tz,
}: {
  readonly cron?: string | undefined;
  readonly everyMs?: number | undefined;
  readonly tz?: string | undefined;
}): SentRule {
  if ((cron === undefined) === (everyMs === undefined))
    throw badArgument(new TypeError('a schedule has either everyMs or cron'));
  if (tz === undefined) return cron ?? everyMs!;
  if (cron === undefined) throw badArgument(new TypeError('only a schedule with cron has a time zone'));
  if (typeof tz !== 'string' || plan({ cron: new Cron('@daily'), zone: tz }, 0) === UNPLANNED)
    throw badArgument(new RangeError(`${JSON.stringify(tz)} is not a time zone such as Europe/Berlin`));
  return [cron, tz];
}

/** The opposite of `ruleOf`. */
export function recurrenceOf(rule: SentRule): Recurrence {
  if (typeof rule === 'object') return { cron: rule[0], tz: rule[1] };
  return typeof rule === 'string' ? { cron: rule } : { everyMs: rule };
}

/** Returns the time of the next job, given the answer to `schedule`. For a new rule with a zone, that answer is nil. */
export function nextTimeOf(rule: SentRule, answer: number | null): number {
  if (answer !== null || typeof rule !== 'object') return answer!;
  return plan({ cron: new Cron(rule[0]), zone: rule[1] }, Date.now());
}

/** Decodes the answer to a take; undefined: no job was waiting. */
export function decodeJob(
  status: number,
  bytes: Uint8Array,
  start: number,
  end: number,
): TakenJob | undefined {
  if (status === Status.empty) return undefined;
  const [id, token, tries, leaseMs, value] = listOf(status, bytes, start, end);
  return { id, token, tries, leaseMs, value } as TakenJob;
}

/** Decodes an answer that is a number or nil. */
export function decodeNumber(status: number, bytes: Uint8Array, start: number, end: number): number | null {
  if (status !== Status.ok) throw machineError(status, bytes, start, end);
  return decodeOrKeep(bytes, start, end) as number | null;
}

/** Decodes an answer that only tells whether something was found. */
export function decodeFound(status: number, bytes: Uint8Array, start: number, end: number): boolean {
  if (status === Status.notFound) return false;
  decodeNumber(status, bytes, start, end);
  return true;
}

/** Decodes all facts about a queue except its name; undefined: there is no such queue. */
export function decodeStatus(
  status: number,
  bytes: Uint8Array,
  start: number,
  end: number,
): Omit<QueueStatus, 'name'> | undefined {
  if (status === Status.notFound) return undefined;
  const [counts, settings] = listOf(status, bytes, start, end) as [number[], number[]];
  const { name: _, ...counted } = infoOf(['', ...counts]);
  const entries = SETTINGS.slice(0, Math.max(FIRST_SETTINGS + 1, settings.length)).map(
    ([name], i) => [name, settings[i] ?? 0] as const,
  );
  return { ...counted, settings: Object.fromEntries(entries) as unknown as QueueStatus['settings'] };
}

/** A part of a list. */
export interface QueuePage<Element> {
  readonly more: boolean;
  readonly elements: readonly Element[];
}

/**
 * Returns the query for a page of queues. Nodes of earlier versions do not accept a prefix, so it is sent only if there
 * is one.
 */
export function queuesQuery(prefix: string, after: string | null, limit?: number): unknown[] {
  const query = [QueueOp.queues, after === '' ? null : after, limit ?? null];
  return prefix === '' ? query : [...query, prefix];
}

export function decodeQueues(
  status: number,
  bytes: Uint8Array,
  start: number,
  end: number,
): QueuePage<QueueInfo> {
  const [more, queues] = listOf(status, bytes, start, end) as [boolean, [string, ...number[]][]];
  return { more, elements: queues.map(infoOf) };
}

function infoOf([name, waiting, delayed, taken, failed]: [string, ...number[]]): QueueInfo {
  return { name, waiting, delayed, taken, failed } as QueueInfo;
}

export function decodeFailed(
  status: number,
  bytes: Uint8Array,
  start: number,
  end: number,
): QueuePage<FailedJob> {
  if (status === Status.notFound) return { more: false, elements: [] };
  const [more, jobs] = listOf(status, bytes, start, end) as [
    boolean,
    [number, number, number, string, unknown][],
  ];
  return {
    more,
    elements: jobs.map(([id, tries, failedMs, reason, value]) => ({ id, value, tries, reason, failedMs })),
  };
}

export function decodeSchedules(status: number, bytes: Uint8Array, start: number, end: number): Schedule[] {
  if (status === Status.notFound) return [];
  const schedules = listOf(status, bytes, start, end) as [string, number, SentRule, unknown][];
  return schedules.map(([name, nextMs, rule, value]) => ({
    name,
    ...recurrenceOf(rule),
    value,
    nextMs,
  }));
}

function listOf(status: number, bytes: Uint8Array, start: number, end: number): unknown[] {
  if (status !== Status.ok) throw machineError(status, bytes, start, end);
  const value = decodeOrKeep(bytes, start, end);
  if (Array.isArray(value)) return value;
  throw new CordwoodError('PROTOCOL_ERROR', 'the answer is not that of a queue');
}
