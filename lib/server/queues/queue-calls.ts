import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import { QueueOp } from '../../../protocol/machines/queues.ts';
import { writeArrayHeader } from '../../../protocol/msgpack/msgpack-header.ts';
import { decodeValue, writeValue } from '../../../protocol/msgpack/msgpack.ts';
import type { Answer, Client } from '../../client/index.ts';
import {
  decodeFound,
  decodeNumber,
  nextTimeOf,
  type SentRule,
  decodeQueues,
  decodeStatus,
  queuesQuery,
  type QueueInfo,
  type QueuePage,
  type QueueSettings,
  type QueueStatus,
  settingsOf,
  writePush,
  writeQueueOp,
} from '../../machine/queues/operations.ts';
import { keyOfStep } from '../../client/calls/keyed-steps.ts';
import type { CallOptions } from '../http/http-request.ts';
import { numberOf, partsOf } from '../http/bodies/answer-parts.ts';
import { arrayItems } from '../../operations/encoded-value.ts';
import { sendCommand, sendQuery } from '../http/part-requests.ts';

/** A job whose value is still encoded as msgpack. */
export interface StoredJob {
  readonly id: number;
  readonly token: number;
  readonly tries: number;
  readonly leaseMs: number;
  readonly value: Uint8Array;
}

export interface StoredFailure {
  readonly id: number;
  readonly tries: number;
  readonly failedMs: number;
  readonly reason: string;
  readonly value: Uint8Array;
}

export interface StoredSchedule {
  readonly name: string;
  readonly nextMs: number;
  readonly rule: SentRule;
  readonly value: Uint8Array;
}

/** The methods of a client that queues use. */
export type QueueSource = Pick<Client, 'command' | 'query' | 'close'>;

type Write = (out: ByteWriter) => void;
type Decode<T> = (status: number, bytes: Uint8Array, start: number, end: number) => T;

/**
 * The operations of queues, with values as bytes, because gateways pass them on without decoding them. All fail with
 * `CordwoodError`.
 */
export class StoredQueues {
  readonly #client: QueueSource;
  readonly #out = new ByteWriter(1024);

  constructor(client: QueueSource) {
    this.#client = client;
  }

  /** Returns the number of the job. */
  async push(
    queue: string,
    value: Uint8Array,
    delayMs: number | undefined,
    key: string | undefined,
    call: CallOptions,
  ): Promise<number> {
    const write: Write = (out) => {
      writePush(out, queue, () => out.bytes(value), delayMs, key);
    };
    return (await this.#change(call, decodeNumber, write))!;
  }

  /** Pushes values that lie back to back. Returns the number of the first one; the others follow. */
  async pushMany(
    queue: string,
    values: Uint8Array,
    count: number,
    delayMs: number | undefined,
    call: CallOptions,
  ): Promise<number> {
    const write: Write = (out) => {
      writeArrayHeader(out, 4);
      out.u8(QueueOp.pushMany);
      writeValue(out, queue);
      writeArrayHeader(out, count);
      out.bytes(values);
      writeValue(out, delayMs ?? null);
    };
    return (await this.#change(call, decodeNumber, write))!;
  }

  /** Takes a job. Returns undefined if there is none, or none came within `call.waitMs`. */
  async take(queue: string, leaseMs: number | undefined, call: CallOptions): Promise<StoredJob | undefined> {
    const answer = await this.#command(call, (out) => {
      writeQueueOp(out, QueueOp.take, queue, leaseMs);
    });
    if (answer.status === Status.empty) return undefined;
    const [id, token, tries, lease, value] = partsOf(answer);
    return {
      id: numberOf(id),
      token: numberOf(token),
      tries: numberOf(tries),
      leaseMs: numberOf(lease),
      value: value!,
    };
  }

  /** Acknowledges, extends, gives back or fails a job. Returns the resulting time in milliseconds, or null. */
  settle(
    op: QueueOp,
    queue: string,
    id: number,
    token: number,
    field: number | string | undefined,
    call: CallOptions,
  ): Promise<number | null> {
    return this.#change(call, decodeNumber, (out) => {
      writeQueueOp(out, op, queue, id, token, field);
    });
  }

  /** Retries or discards a job, or all failed ones. Returns the number of affected jobs. */
  async move(op: QueueOp, queue: string, id: number | undefined, call: CallOptions): Promise<number> {
    let sum = 0;
    for (let step = 0; ; step++) {
      const key = keyOfStep(call.idempotencyKey, step);
      const once = key === undefined ? call : { ...call, idempotencyKey: key };
      const moved = await this.#change(once, decodeNumber, (out) => {
        writeQueueOp(out, op, queue, id);
      });
      sum += moved!;
      if (id !== undefined || moved === 0) return sum;
    }
  }

  async set(queue: string, settings: QueueSettings, call: CallOptions): Promise<void> {
    await this.#change(call, decodeNumber, (out) => {
      writeQueueOp(out, QueueOp.set, queue, settingsOf(settings));
    });
  }

  /** Returns whether the queue existed. */
  drop(queue: string, call: CallOptions): Promise<boolean> {
    return this.#change(call, decodeFound, (out) => {
      writeQueueOp(out, QueueOp.drop, queue);
    });
  }

  async status(queue: string, { timeoutMs }: CallOptions): Promise<QueueStatus | undefined> {
    const { status, body } = await this.#ask({ timeoutMs }, QueueOp.info, queue);
    const found = decodeStatus(status, body, 0, body.length);
    return found === undefined ? undefined : { name: queue, ...found };
  }

  async queues(
    prefix: string,
    after: string | null,
    limit: number,
    { timeoutMs }: CallOptions,
  ): Promise<QueuePage<QueueInfo>> {
    this.#out.clear();
    writeValue(this.#out, queuesQuery(prefix, after, limit));
    const { status, body } = await sendQuery(this.#client, this.#written(), { timeoutMs });
    return decodeQueues(status, body, 0, body.length);
  }

  async failed(
    queue: string,
    after: number | undefined,
    limit: number,
    { timeoutMs }: CallOptions,
  ): Promise<QueuePage<StoredFailure>> {
    const [more, jobs] = partsOf(await this.#ask({ timeoutMs }, QueueOp.failed, queue, after ?? null, limit));
    const elements = arrayItems(jobs!).map((job) => {
      const [id, tries, failedMs, reason, value] = arrayItems(job);
      return {
        id: numberOf(id),
        tries: numberOf(tries),
        failedMs: numberOf(failedMs),
        reason: decodeValue(reason!) as string,
        value: value!,
      };
    });
    return { more: more![0] === 0xc3, elements };
  }

  /** Returns the time of the next job. */
  async schedule(
    queue: string,
    name: string,
    rule: SentRule,
    value: Uint8Array,
    call: CallOptions,
  ): Promise<number> {
    const write: Write = (out) => {
      writeArrayHeader(out, 5);
      out.u8(QueueOp.schedule);
      for (const field of [queue, name, rule]) writeValue(out, field);
      out.bytes(value);
    };
    return nextTimeOf(rule, await this.#change(call, decodeNumber, write));
  }

  /** Returns whether the schedule existed. */
  unschedule(queue: string, name: string, call: CallOptions): Promise<boolean> {
    return this.#change(call, decodeFound, (out) => {
      writeQueueOp(out, QueueOp.unschedule, queue, name);
    });
  }

  async schedules(queue: string, { timeoutMs }: CallOptions): Promise<StoredSchedule[]> {
    return partsOf(await this.#ask({ timeoutMs }, QueueOp.schedules, queue)).map((schedule) => {
      const [name, nextMs, rule, value] = arrayItems(schedule);
      return {
        name: decodeValue(name!) as string,
        nextMs: numberOf(nextMs),
        rule: decodeValue(rule!) as SentRule,
        value: value!,
      };
    });
  }

  async #change<T>(call: CallOptions, decode: Decode<T>, write: Write): Promise<T> {
    const { status, body } = await this.#command(call, write);
    return decode(status, body, 0, body.length);
  }

  #command(call: CallOptions, write: Write): Promise<Answer> {
    this.#out.clear();
    write(this.#out);
    return sendCommand(this.#client, this.#written(), call);
  }

  #ask(options: Parameters<QueueSource['query']>[1], op: QueueOp, ...fields: unknown[]): Promise<Answer> {
    const [queue, ...others] = fields;
    this.#out.clear();
    writeQueueOp(this.#out, op, queue as string, ...others);
    return sendQuery(this.#client, this.#written(), options);
  }

  /** A client copies a body before its call returns, so one buffer is enough. */
  #written(): Uint8Array {
    return this.#out.buffer.subarray(0, this.#out.position);
  }
}
