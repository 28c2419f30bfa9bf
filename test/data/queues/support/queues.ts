import { decode, encode } from '@msgpack/msgpack';
import { featureOfLevel, RELEASE_2 } from '../../../../lib/machine/features.ts';
import { QueuePart } from '../../../../lib/data/queues/state/queue-part.ts';
import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { Status } from '../../../../protocol/constants.ts';
import {
  QUEUE_SETTINGS,
  DETAILED_TAKE,
  QueueOp,
  Queues as Table,
} from '../../../../lib/data/queues/operations.ts';
import type { QueueStats } from '../../../../lib/data/queues/client/job-types.ts';
import { AS_OBJECTS, readAnswer } from '../../../../lib/machine/shared/operation-codec.ts';
import { chunked, collect } from '../../../machine/support/run-machine.ts';
import { EARLIER_SETTINGS } from '../../../../lib/data/queues/job-fields.ts';

/** A part whose every change has the next revision, at a time that the test sets. */
export class Queues {
  part: QueuePart = new QueuePart();
  revision = 0;
  timeMs = 1_000_000;

  run(...command: unknown[]): [number, unknown] {
    return this.raw(encode(command));
  }

  raw(bytes: Uint8Array): [number, unknown] {
    const out = new ByteWriter(64);
    const meta = { index: 1, timeMs: this.timeMs, revision: ++this.revision };
    const status = this.part.apply(bytes, 0, bytes.length, out, meta);
    return [status, decode(out.take())];
  }

  ask(...query: unknown[]): [number, unknown] {
    const bytes = encode(query);
    const out = new ByteWriter(64);
    const status = this.part.query(bytes, 0, bytes.length, out, {
      index: 1,
      timeMs: this.timeMs,
      revision: this.revision,
    });
    return [status, decode(out.take())];
  }

  stock(...command: unknown[]): unknown {
    const bytes = encode(command);
    return this.part.stock(bytes, 0, bytes.length);
  }

  /** Moves the clock, and calls the part as a node does. Returns how often. */
  pass(ms: number, newLeader = false): number {
    this.timeMs += ms;
    let ticks = 0;
    for (let first = newLeader; first || (this.part.dueMs() ?? Infinity) <= this.timeMs; first = false) {
      this.part.tick({ index: 1, timeMs: this.timeMs, revision: ++this.revision, newLeader: first });
      ticks++;
    }
    return ticks;
  }
}

export interface Taken {
  readonly id: number;
  readonly token: number;
  readonly value?: unknown;
  readonly maxTries?: number;
  readonly dueMs?: number;
}

const PUSH = 'delayMs key group priority maxTries backoffMs timeLimitMs keepResultMs runAtMs debounce'.split(
  ' ',
);
const TAKEN = 'id token tries leaseMs value group timeLimitMs keepResultMs maxTries dueMs'.split(' ');
const JOB =
  'id state tries version pushedMs untilMs failedMs key group priority reason progress value result'.split(
    ' ',
  );

const named = (names: readonly string[], row: unknown): Record<string, unknown> =>
  Object.fromEntries((row as unknown[]).map((field, i) => [names[i]!, field]));

/** The queue `q` of a part that has all features, with fields by name. */
export class Jobs extends Queues {
  constructor() {
    super();
    this.part.activate(RELEASE_2);
  }

  get bytes(): number {
    return this.part.counts()['queue_bytes']!;
  }

  set(settings: Readonly<Record<string, number>>): void {
    const sent = QUEUE_SETTINGS.map(({ name }) => settings[name] ?? null);
    while (sent.length > EARLIER_SETTINGS && sent.at(-1) === null) sent.pop();
    const answer = this.run(QueueOp.set, 'q', sent);
    if (answer[0] !== Status.ok) throw new Error(String(answer[1]));
  }

  withQueue(settings: Readonly<Record<string, number>> = {}): this {
    this.set(settings);
    return this;
  }

  push(value: unknown, options: Readonly<Record<string, unknown>> = {}): number {
    const fields = PUSH.map((name) => options[name] ?? null);
    while (fields.at(-1) === null) fields.pop();
    const [status, id] = this.run(QueueOp.push, 'q', value, ...fields);
    if (status !== Status.ok) throw new Error(String(id));
    return id as number;
  }

  take(): Taken | null {
    const [status, job] = this.raw(Uint8Array.of(DETAILED_TAKE, 0, 2, QueueOp.take, ...encode('q')));
    return status === Status.ok ? (named(TAKEN, job) as unknown as Taken) : null;
  }

  ack({ id, token }: Taken, ...result: unknown[]): [number, unknown] {
    return this.run(QueueOp.ack, 'q', id, token, ...result);
  }

  fail({ id, token }: Taken, reason: string): [number, unknown] {
    return this.run(QueueOp.fail, 'q', id, token, reason);
  }

  /** Takes and acknowledges jobs, and returns their values. */
  drain(most: number = Infinity): unknown[] {
    const values: unknown[] = [];
    for (let job; values.length < most && (job = this.take()) !== null; this.ack(job)) values.push(job.value);
    return values;
  }

  job(id: number): Record<string, unknown> | null {
    const [status, job] = this.ask(QueueOp.job, 'q', id);
    return status === Status.ok ? named(JOB, job) : null;
  }

  list(state: string, ...page: number[]): Record<string, unknown>[] {
    const [, [, jobs]] = this.ask(QueueOp.jobs, 'q', state, ...page) as [number, [boolean, unknown[]]];
    return jobs.map((job) => named(JOB, job));
  }
}

/** The same at level 3. */
export class NewJobs extends Jobs {
  constructor() {
    super();
    this.part.activate(featureOfLevel(3));
  }

  /** The first queue, as `queueStats` has it. */
  stats(): QueueStats | undefined {
    const page = encode(this.ask(QueueOp.queues, null, 1, null, true)[1]);
    const { queues } = readAnswer(Table.queues.answers!, page, 0, page.length, AS_OBJECTS) as {
      queues: QueueStats[];
    };
    return queues[0];
  }

  /** Replaces the part by one that has read its snapshot. */
  async restart(): Promise<void> {
    const part = new QueuePart();
    part.restoreFeatures([featureOfLevel(3)]);
    await part.restore(chunked(collect(this.part.snapshot())));
    this.part = part;
  }
}
