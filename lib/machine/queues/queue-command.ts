import { isUtf8 } from 'node:buffer';
import { Limits } from '../../../protocol/constants.ts';
import {
  MAX_DELAY_MS,
  MAX_JOB_KEY_BYTES,
  MAX_JOB_RATE,
  MAX_JOBS_AT_ONCE,
  MAX_LEASE_MS,
  MAX_PRIORITY,
  MAX_PROGRESS_BYTES,
  MAX_QUEUE_NAME_BYTES,
  MAX_REASON_BYTES,
  QueueOp,
} from '../../../protocol/machines/queues.ts';
import {
  arrayLength,
  headerBytes,
  msgpackEnd,
  readInteger,
  readUint,
  strLength,
  TRUNCATED,
} from '../../bytes/msgpack-in-place.ts';
import { MAX_TRIES } from './job-store.ts';

/** Value of a number that the command omits. */
export const NONE = -1;
/** Times are stored in six bytes. */
const MAX_TIME_MS = 2 ** 48 - 1;
/** The first byte of nil. */
const NIL = 0xc0;

interface Range {
  start: number;
  end: number;
}

type Numbers =
  | 'id'
  | 'token'
  | 'delayMs'
  | 'leaseMs'
  | 'limit'
  | 'maxTries'
  | 'backoffMs'
  | 'timeLimitMs'
  | 'keepResultMs'
  | 'maxTaken'
  | 'perMinute'
  | 'seen'
  | 'waitMs'
  | 'lastMs'
  | 'nextMs';
type Texts = 'name' | 'key' | 'reason' | 'after' | 'prefix' | 'group' | 'state';
type Field = Numbers | Texts | 'priority' | 'progress' | 'value' | 'values' | 'rule' | 'settings';

interface Shape {
  readonly usage: string;
  readonly fields: readonly Field[];
  /** Number of required fields. The others can be nil. At the end of the command, they can also be omitted. */
  readonly needed: number;
}

const shape = (usage: string, needed: number, ...fields: Field[]): Shape => ({ usage, fields, needed });

const OPTIONS: readonly Field[] = [
  'group',
  'priority',
  'maxTries',
  'backoffMs',
  'timeLimitMs',
  'keepResultMs',
];
const OPTIONS_USAGE = OPTIONS.map((name) => `${name}?`).join(', ');

const SHAPES = new Map<number, Shape>([
  [
    QueueOp.push,
    shape(
      `push: [queue, value, delayMs?, key?, ${OPTIONS_USAGE}]`,
      2,
      'name',
      'value',
      'delayMs',
      'key',
      ...OPTIONS,
    ),
  ],
  [
    QueueOp.pushMany,
    shape(
      `pushMany: [queue, [value, …], delayMs?, ${OPTIONS_USAGE}]`,
      2,
      'name',
      'values',
      'delayMs',
      ...OPTIONS,
    ),
  ],
  [QueueOp.take, shape('take: [queue, leaseMs?]', 1, 'name', 'leaseMs')],
  [QueueOp.ack, shape('ack: [queue, id, token, result?]', 3, 'name', 'id', 'token', 'value')],
  [QueueOp.extend, shape('extend: [queue, id, token, leaseMs?]', 3, 'name', 'id', 'token', 'leaseMs')],
  [QueueOp.giveBack, shape('giveBack: [queue, id, token, delayMs?]', 3, 'name', 'id', 'token', 'delayMs')],
  [QueueOp.fail, shape('fail: [queue, id, token, reason?]', 3, 'name', 'id', 'token', 'reason')],
  [QueueOp.retry, shape('retry: [queue, id?, limit?]', 1, 'name', 'id', 'limit')],
  [QueueOp.discard, shape('discard: [queue, id?, limit?]', 1, 'name', 'id', 'limit')],
  [QueueOp.set, shape('set: [queue, settings]', 2, 'name', 'settings')],
  [QueueOp.schedule, shape('schedule: [queue, name, rule, value]', 4, 'name', 'key', 'rule', 'value')],
  [QueueOp.unschedule, shape('unschedule: [queue, name]', 2, 'name', 'key')],
  [
    QueueOp.advance,
    shape('advance: [queue, name, rule, lastMs, nextMs]', 5, 'name', 'key', 'rule', 'lastMs', 'nextMs'),
  ],
  [QueueOp.drop, shape('drop: [queue]', 1, 'name')],
  [QueueOp.progress, shape('progress: [queue, id, token, progress]', 4, 'name', 'id', 'token', 'progress')],
  [QueueOp.cancel, shape('cancel: [queue, key?, id?]', 1, 'name', 'key', 'id')],
  [
    QueueOp.setGroup,
    shape('setGroup: [queue, group, maxTaken?, perMinute?]', 2, 'name', 'group', 'maxTaken', 'perMinute'),
  ],
  [QueueOp.job, shape('job: [queue, id, waitMs?, seen?]', 2, 'name', 'id', 'waitMs', 'seen')],
  [QueueOp.jobs, shape('jobs: [queue, state, after?, limit?]', 2, 'name', 'state', 'id', 'limit')],
  [QueueOp.groups, shape('groups: [queue, after?, limit?, prefix?]', 1, 'name', 'after', 'limit', 'prefix')],
  [QueueOp.info, shape('info: [queue]', 1, 'name')],
  [QueueOp.queues, shape('queues: [after?, limit?, prefix?]', 0, 'after', 'limit', 'prefix')],
  [QueueOp.failed, shape('failed: [queue, id?, limit?]', 1, 'name', 'id', 'limit')],
  [QueueOp.schedules, shape('schedules: [queue]', 1, 'name')],
]);

const MOST: Readonly<Record<Numbers, number>> = {
  id: Number.MAX_SAFE_INTEGER,
  token: Number.MAX_SAFE_INTEGER,
  delayMs: MAX_DELAY_MS,
  leaseMs: MAX_LEASE_MS,
  limit: MAX_JOBS_AT_ONCE,
  lastMs: MAX_TIME_MS,
  nextMs: MAX_TIME_MS,
  maxTries: MAX_TRIES,
  backoffMs: MAX_LEASE_MS,
  timeLimitMs: MAX_LEASE_MS,
  keepResultMs: MAX_LEASE_MS,
  maxTaken: MAX_JOB_RATE,
  perMinute: MAX_JOB_RATE,
  seen: Number.MAX_SAFE_INTEGER,
  waitMs: 86_400_000,
};
const FROM_ONE: ReadonlySet<Numbers> = new Set([
  'leaseMs',
  'id',
  'limit',
  'maxTries',
  'timeLimitMs',
  'keepResultMs',
]);

const TEXT_BYTES: Readonly<Record<Texts, number>> = {
  name: MAX_QUEUE_NAME_BYTES,
  after: MAX_QUEUE_NAME_BYTES,
  prefix: MAX_QUEUE_NAME_BYTES,
  key: MAX_JOB_KEY_BYTES,
  group: MAX_JOB_KEY_BYTES,
  state: MAX_JOB_KEY_BYTES,
  reason: MAX_REASON_BYTES,
};

/**
 * A command or query for the queues, parsed in place: numbers are decoded, and all other fields are ranges of the
 * command's bytes. One instance is reused for all commands.
 */
export class QueueCommand {
  op = 0;
  id: number = NONE;
  token: number = NONE;
  delayMs: number = NONE;
  leaseMs: number = NONE;
  limit: number = NONE;
  lastMs: number = NONE;
  nextMs: number = NONE;
  maxTries: number = NONE;
  backoffMs: number = NONE;
  timeLimitMs: number = NONE;
  keepResultMs: number = NONE;
  maxTaken: number = NONE;
  perMinute: number = NONE;
  seen: number = NONE;
  waitMs: number = NONE;
  priority = 0;
  /** Texts, without their headers. Empty: omitted. */
  readonly name: Range = { start: 0, end: 0 };
  readonly key: Range = { start: 0, end: 0 };
  readonly group: Range = { start: 0, end: 0 };
  readonly state: Range = { start: 0, end: 0 };
  readonly reason: Range = { start: 0, end: 0 };
  readonly after: Range = { start: 0, end: 0 };
  readonly prefix: Range = { start: 0, end: 0 };
  /** The value. If there are `count` values, the range of all of them. */
  readonly value: Range = { start: 0, end: 0 };
  count = 0;
  /** The rule of a schedule or the settings, as msgpack. */
  readonly rule: Range = { start: 0, end: 0 };
  problem = '';

  /** Parses a command. Returns false if the bytes are not a command; `problem` contains the reason. */
  parse(bytes: Uint8Array, start: number, end: number): boolean {
    const elements = arrayLength(bytes, start, end);
    if (elements < 1) return this.#fail('A command is an array [op, …].');
    let at = start + headerBytes(bytes[start]!);
    this.op = readUint(bytes, at, end);
    const wanted = SHAPES.get(this.op);
    if (wanted === undefined) return this.#fail('Unknown operation.');
    at = msgpackEnd(bytes, at, end, 0);
    const { fields, needed } = wanted;
    if (elements - 1 < needed || elements - 1 > fields.length) return this.#fail(wanted.usage);
    this.id = this.token = this.delayMs = this.leaseMs = this.limit = NONE;
    this.maxTries = this.backoffMs = this.timeLimitMs = this.keepResultMs = NONE;
    this.maxTaken = this.perMinute = this.seen = this.waitMs = NONE;
    this.priority = this.group.end = this.group.start = this.value.end = this.value.start = 0;
    this.key.end = this.key.start = this.reason.end = this.reason.start = 0;
    this.after.end = this.after.start = this.prefix.end = this.prefix.start = 0;
    for (let i = 0; i < elements - 1; i++) {
      if (i >= needed && at < end && bytes[at] === NIL) at++;
      else at = this.#readField(fields[i]!, bytes, at, end);
      if (at < 0) return false;
    }
    return at === end || this.#fail('Bytes behind the command.');
  }

  #readField(field: Field, bytes: Uint8Array, at: number, end: number): number {
    switch (field) {
      case 'name':
      case 'key':
      case 'group':
      case 'state':
      case 'reason':
      case 'after':
      case 'prefix':
        return this.#readText(field, bytes, at, end);
      case 'value':
        return this.#readValue(this.value, bytes, at, end);
      case 'progress': {
        const after = this.#readValue(this.value, bytes, at, end);
        return after - at > MAX_PROGRESS_BYTES
          ? this.#no(`The progress has more than ${MAX_PROGRESS_BYTES} bytes.`)
          : after;
      }
      case 'priority':
        this.priority = readInteger(bytes, at, end);
        if (Math.abs(this.priority) <= MAX_PRIORITY) return msgpackEnd(bytes, at, end, 0);
        return this.#no(`The priority is a whole number from -${MAX_PRIORITY} to ${MAX_PRIORITY}.`);
      case 'rule':
      case 'settings':
        return this.#readValue(this.rule, bytes, at, end);
      case 'values':
        return this.#readValues(bytes, at, end);
      default:
        return this.#readNumber(field, bytes, at, end);
    }
  }

  #readNumber(field: Numbers, bytes: Uint8Array, at: number, end: number): number {
    const value = readUint(bytes, at, end);
    const most = MOST[field];
    const least = FROM_ONE.has(field) ? 1 : 0;
    if (value < least || value > most)
      return this.#no(`The field ${field} is a whole number from ${least} to ${most}.`);
    this[field] = value;
    return msgpackEnd(bytes, at, end, 0);
  }

  #readText(field: Texts, bytes: Uint8Array, at: number, end: number): number {
    const length = strLength(bytes, at, end);
    const most = TEXT_BYTES[field];
    if (length < (field === 'reason' ? 0 : 1) || length > most)
      return this.#no(`The ${field} must be a string of 1 to ${most} bytes.`);
    const range = this[field];
    range.start = at + headerBytes(bytes[at]!);
    range.end = range.start + length;
    for (let i = range.start; i < range.end; i++) {
      if (bytes[i]! < 0x80) continue;
      if (!isUtf8(bytes.subarray(range.start, range.end))) return this.#no(`The ${field} is not UTF-8.`);
      break;
    }
    return range.end;
  }

  #readValue(range: Range, bytes: Uint8Array, at: number, end: number): number {
    const after = msgpackEnd(bytes, at, end, Limits.maxValueDepth);
    if (after < 0)
      return this.#no(
        after === TRUNCATED ? 'The value is cut off.' : 'The value is not msgpack, or nested too deeply.',
      );
    range.start = at;
    range.end = after;
    this.count = 1;
    return after;
  }

  #readValues(bytes: Uint8Array, at: number, end: number): number {
    const count = arrayLength(bytes, at, end);
    if (count < 1 || count > MAX_JOBS_AT_ONCE)
      return this.#no(`The values are an array of 1 to ${MAX_JOBS_AT_ONCE}.`);
    const start = at + headerBytes(bytes[at]!);
    at = start;
    for (let i = 0; i < count; i++) {
      at = this.#readValue(this.value, bytes, at, end);
      if (at < 0) return at;
    }
    this.value.start = start;
    this.count = count;
    return at;
  }

  #no(problem: string): number {
    this.problem = problem;
    return -1;
  }

  #fail(problem: string): boolean {
    this.problem = problem;
    return false;
  }
}
