import { createHash } from 'node:crypto';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { CordwoodError, messageOf } from '../../../protocol/errors.ts';
import { writeNumber, writeString } from '../../../protocol/msgpack/msgpack-write.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import type { Fields, Operation } from '../../../protocol/operations/operation.ts';
import { Counters } from '../../data/counters/operations.ts';
import { MAX_TTL_MS, Maps } from '../../data/maps/operations.ts';
import { listOf } from '../../data/queues/copy.ts';
import { Queues } from '../../data/queues/operations.ts';
import { ruleOf } from '../../data/queues/recurrence/recurrence.ts';
import { readRule } from '../../data/queues/recurrence/schedule-rule.ts';
import { originalField } from '../../data/queues/state/attempts/original-job.ts';
import { MAX_SCHEDULES } from '../../data/queues/state/schedules/schedules.ts';
import { Stacks } from '../../data/stacks/operations.ts';
import { AS_BYTES, writeRequest } from '../../machine/shared/operation-codec.ts';
import { malformed } from '../../operations/operation-request.ts';
import { ExpectedSizes } from './expected-sizes.ts';
import { MAX_STEP_BYTES } from './import-sender.ts';
import { type ImportStep, stepSpool } from './import-step.ts';
import type { Kind, Line } from './line-format.ts';
import { badLine } from './read-lines.ts';
import { Spool } from './spool.ts';
import { UniqueKeys } from './unique-keys.ts';

/** The limit on stacks, maps and queues together, because their names are kept in memory. */
export const MAX_IMPORTED_NAMES = 2_000_000;
const NO_REASON = new Uint8Array(0);

/** Where the data of a line goes. */
export interface Target {
  readonly namespace: string;
  readonly kind: Kind;
  readonly name: string;
}

/** With `isFirst`, the name must not exist before `step` is done. With `lasts`, it must exist afterwards. */
export interface NameCheck extends Target {
  readonly step: number;
  readonly isFirst: boolean;
  readonly lasts: boolean;
}

type Request = readonly [Operation, Fields];
interface PlannedQueue extends Target {
  wasPaused: boolean;
  schedules: number;
}

/** The checked commands of an import. The same lines always give the same steps, so a count says how far an import has come. */
export class ImportPlan {
  /** For each namespace, the number of its steps in `#steps`. */
  readonly namespaces: Map<string, number> = new Map();
  readonly checks: Spool<NameCheck> = new Spool(['namespace', 'kind', 'name', 'step', 'isFirst', 'lasts']);
  readonly sizes: ExpectedSizes = new ExpectedSizes();
  readonly queues: Map<string, PlannedQueue> = new Map();
  readonly names: Record<Kind, number> = { stack: 0, map: 0, counter: 0, queue: 0 };
  lines = 0;
  bytes = 0;
  readonly #steps = stepSpool();
  /**
   * Steps that are sent after all jobs: queue settings, because a queue may hold more jobs than `maxJobs`,
   * and schedules, because they use up job IDs.
   */
  readonly #lastSteps = stepSpool();
  readonly #keys = new UniqueKeys();
  /** For each stack, map and queue: its index in `sizes`. */
  readonly #indexes = new Map<string, number>();
  /** By that index: whether the name has data that does not expire. */
  readonly #lasts: boolean[] = [];
  readonly #hash = createHash('sha256');
  readonly #out = new ByteWriter();
  /** The number and namespace of the line that is being added. */
  #number = 0;
  #namespace = '';

  /** @throws CordwoodError if the cluster would refuse the line */
  add(line: Line, number: number, target: Target): void {
    const { kind, name, namespace } = target;
    const { key, value } = line;
    const expiresAt = line['expiresAt'] as number | undefined;
    const expires = expiresAt !== undefined;
    if (expires && expiresAt > Date.now() + MAX_TTL_MS)
      throw malformed('"expiresAt" is more than 34 years from now: leave it out');
    const id = `${namespace} ${kind} ${name.length} ${name}`;
    this.#number = number;
    this.#namespace = namespace;
    this.lines++;
    // The sender replaces this placeholder.
    const ttlMs = expires ? 1 : undefined;
    if (kind === 'counter') {
      this.names.counter++;
      this.#keys.add(id, number);
      this.#change(
        [Counters.expect, { name, value: 0 }],
        [expires ? Counters.addExpiring : Counters.add, { name, by: value, ttlMs }],
        expiresAt,
      );
      this.#check(target, true, !expires);
      return;
    }
    const index = this.#indexes.get(id) ?? this.#claim(id, target);
    if (kind === 'map') {
      this.#keys.add(id + (key as string), number);
      this.#change(
        [Maps.expect, { name, key, revision: 0 }],
        [Maps.put, { name, key, value, ttlMs }],
        expiresAt,
      );
    } else if (kind === 'queue') this.#addToQueue(line, id, this.queues.get(id)!);
    else if ((value === undefined) === (line['empty'] === undefined))
      throw malformed('a stack needs either "value" or "empty":true');
    else if (value === undefined) this.#setup([Stacks.create, { name }]);
    else this.#change(null, [Stacks.push, { name, value }]);
    if (line.type === 'schedule') this.sizes.addSchedule(index);
    else if (value !== undefined)
      this.sizes.addValue(index, namespace, this.namespaces.get(namespace)!, expiresAt ?? null);
    if (expires || this.#lasts[index]!) return;
    this.#lasts[index] = true;
    this.#check(target, false, true);
  }

  /** Completes the check. Returns a fingerprint of the steps, which does not depend on how the file was saved. */
  finish(): string {
    const repeat = this.#keys.firstRepeat();
    this.#keys.close();
    if (repeat !== null)
      throw badLine(
        repeat.line,
        `line ${repeat.earlier} has the same name or key: remove one of the two lines`,
      );
    return this.#hash.digest('hex').slice(0, 20);
  }

  *steps(): Generator<ImportStep> {
    yield* this.#steps.items();
    yield* this.#lastSteps.items();
  }

  close(): void {
    for (const each of [this.checks, this.sizes, this.#steps, this.#lastSteps, this.#keys]) each.close();
  }

  /**
   * Adds the step from which a name belongs to this import, and returns the index of the name. The step fails if another client
   * has stored data there since the check.
   */
  #claim(id: string, target: Target): number {
    const { kind, name, namespace } = target;
    if (kind === 'map' && name.includes('\0')) throw malformed('the name of a map cannot contain U+0000');
    if (this.#lasts.push(false) > MAX_IMPORTED_NAMES)
      throw new CordwoodError(
        'TOO_LARGE',
        `an import creates at most ${MAX_IMPORTED_NAMES} stacks, maps and queues: split the file`,
      );
    this.names[kind]++;
    const isEmpty = kind === 'map' ? Maps.expectRange : kind === 'stack' ? Stacks.expect : Queues.expect;
    this.#change([isEmpty, { name, size: 0, count: 0, revision: 0 }], null);
    this.#check(target, true, false);
    const index = this.sizes.addName(namespace, kind, name, this.namespaces.get(namespace)!);
    this.#indexes.set(id, index);
    if (kind !== 'queue') return index;
    this.queues.set(id, { ...target, wasPaused: false, schedules: 0 });
    this.#setup([Queues.pause, { name }]);
    return index;
  }

  #addToQueue(line: Line, id: string, queue: PlannedQueue): void {
    const { name } = queue;
    const { failed, group, key, paused, schedule, type, waitsForKey } = line;
    if (type === 'job') {
      // The queue would drop a job whose key is in use.
      const use = failed === true ? 'needs' : waitsForKey === true ? 'waits' : 'holds';
      if (key !== undefined) this.#keys.add(`${id} job ${key as string}`, this.#number, use);
      this.#change(null, [Queues.push, pushOf(line, name)]);
      return;
    }
    this.#keys.add(`${id} ${type} ${(group ?? schedule ?? '') as string}`, this.#number);
    if (type === 'queue') {
      queue.wasPaused = paused === true;
      this.#setup([Queues.set, { name, settings: listOf(line) }], this.#lastSteps);
    } else if (type === 'group') {
      this.#setup([Queues.setGroup, { ...line, name }]);
      if (paused === true) this.#setup([Queues.pause, { name, group }]);
    } else {
      if (++queue.schedules > MAX_SCHEDULES)
        throw malformed(`a queue has at most ${MAX_SCHEDULES} schedules`);
      this.#setup(
        [Queues.schedule, { ...line, name, rule: checkedRule(line), fromMs: line['nextAt'] }],
        this.#lastSteps,
      );
    }
  }

  #check({ kind, name, namespace }: Target, isFirst: boolean, lasts: boolean): void {
    this.checks.add({ namespace, kind, name, step: this.namespaces.get(namespace)!, isFirst, lasts });
  }

  #change(condition: Request | null, command: Request | null, expiresAt?: number): void {
    this.#step(this.#steps, condition, command, expiresAt ?? null, false);
  }

  #setup(command: Request, steps: Spool<ImportStep> = this.#steps): void {
    this.#step(steps, null, command, null, true);
  }

  #step(
    steps: Spool<ImportStep>,
    condition: Request | null,
    command: Request | null,
    expiresAt: number | null,
    isSetup: boolean,
  ): void {
    const out = this.#out;
    const namespace = this.#namespace;
    out.clear();
    if (condition !== null) writeRequest(out, condition[0], condition[1], AS_BYTES);
    const commandAt = out.position;
    if (command !== null) writeRequest(out, command[0], command[1], AS_BYTES);
    if (out.position > MAX_STEP_BYTES)
      throw new CordwoodError(
        'TOO_LARGE',
        `the value, with its name and options, exceeds the limit of ${MAX_STEP_BYTES} bytes`,
      );
    const bytes = out.buffer.subarray(0, out.position);
    steps.add({ namespace, line: this.#number, bytes, commandAt, expiresAt, isSetup });
    if (steps === this.#steps) this.namespaces.set(namespace, (this.namespaces.get(namespace) ?? 0) + 1);
    this.bytes += out.position;
    writeString(out, namespace);
    writeNumber(out, expiresAt ?? -1);
    this.#hash.update(out.buffer.subarray(0, out.position));
  }
}

function pushOf(line: Line, name: string): Fields {
  const {
    dueAt,
    failed,
    failedAt,
    freeRuns = 0,
    id = 0,
    key,
    reason,
    reported,
    runAt,
    superseded,
    tries = 0,
    waitsForKey,
  } = line;
  const isFailed = failed === true;
  if (!isFailed && (failedAt ?? reported ?? superseded) !== undefined)
    throw malformed('"failedAt", "reported" and "superseded" need "failed":true');
  if (isFailed && (runAt ?? waitsForKey) !== undefined)
    throw malformed('a failed job cannot have "runAt" or "waitsForKey"');
  if (key === undefined && (superseded ?? waitsForKey) !== undefined)
    throw malformed('"superseded" and "waitsForKey" need a "key"');
  const original = originalField({
    id: id as number,
    tries: tries as number,
    freeRuns: freeRuns as number,
    failedMs: (failedAt ?? 0) as number,
    isReported: reported === true,
    lastReason: isFailed || reason === undefined ? NO_REASON : Buffer.from(reason as string),
    omitted: 0,
    attempts: [],
  });
  return Object.assign({}, line, {
    name,
    runAtMs: runAt,
    dueMs: dueAt,
    debounce: superseded,
    failedTries: isFailed ? tries : undefined,
    reason: isFailed ? reason : undefined,
    original,
  });
}

function checkedRule(line: Fields): unknown {
  if (line['cron'] !== undefined && line['nextAt'] !== undefined)
    throw malformed('"nextAt" cannot be used with "cron"');
  let rule: unknown;
  try {
    rule = ruleOf(line);
  } catch (error) {
    throw malformed(messageOf(error));
  }
  const bytes = encodeValue(rule);
  const read = readRule(bytes, 0, bytes.length);
  if (typeof read === 'string') throw malformed(read);
  return rule;
}
