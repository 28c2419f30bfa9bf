import type { CommandOptions, QueryOptions } from '../../../client/options.ts';
import { checkArguments, listOfValues } from '../../../client/calls/ignored-arguments.ts';
import type { PartCalls } from '../../../client/part-calls.ts';
import { eachTyped, typed, withTypedValue } from '../../../util/schema-types.ts';
import { sendChecked, type StandardSchema } from '../../../util/standard-schema.ts';
import type { Recurrence } from '../recurrence/recurrence.ts';
import { JobQueue } from './job-queue.ts';
import type { JobOptions, PushOptions, ScheduleOptions } from './job-types.ts';

/** A queue with a schema. It is a class of its own so that other queues pay nothing for it. */
export class CheckedQueue extends JobQueue {
  readonly #schema: StandardSchema;
  readonly #what = `the queue ${JSON.stringify(this.name)}`;

  constructor(calls: PartCalls, name: string, schema: StandardSchema) {
    super(calls, name, (value) => typed(schema, value));
    this.#schema = schema;
  }

  override push(value: unknown, options?: PushOptions): Promise<number> {
    if (arguments.length > 1) options = checkArguments('queue.push', arguments, 1, options);
    return sendChecked(this.#schema, [value], this.#what, ([output]) => super.push(output, options));
  }

  override pushMany(
    values: readonly unknown[] | ReadonlySet<unknown>,
    options?: CommandOptions & JobOptions,
  ): Promise<number[]> {
    if (arguments.length > 1) options = checkArguments('queue.pushMany', arguments, 1, options);
    values = listOfValues('queue.pushMany', values);
    if (!Array.isArray(values)) return super.pushMany(values, options);
    return sendChecked(this.#schema, values, this.#what, (outputs) => super.pushMany(outputs, options));
  }

  override async job(id: number, options?: QueryOptions): ReturnType<JobQueue['job']> {
    return withTypedValue(this.#schema, await super.job(id, options));
  }

  override async inspect(...inputs: Parameters<JobQueue['inspect']>): ReturnType<JobQueue['inspect']> {
    return withTypedValue(this.#schema, await super.inspect(...inputs));
  }

  override find(...inputs: Parameters<JobQueue['find']>): ReturnType<JobQueue['find']> {
    return eachTyped(super.find(...inputs), (job) => withTypedValue(this.#schema, job));
  }

  override list(...inputs: Parameters<JobQueue['list']>): ReturnType<JobQueue['list']> {
    return eachTyped(super.list(...inputs), (job) => withTypedValue(this.#schema, job));
  }

  override failed(...inputs: Parameters<JobQueue['failed']>): ReturnType<JobQueue['failed']> {
    return eachTyped(super.failed(...inputs), (job) => withTypedValue(this.#schema, job));
  }

  override async schedules(options?: QueryOptions): ReturnType<JobQueue['schedules']> {
    return (await super.schedules(options)).map((schedule) => withTypedValue(this.#schema, schedule));
  }

  override schedule(
    name: string,
    recurrence: Recurrence,
    value: unknown,
    options?: ScheduleOptions,
  ): Promise<number> {
    if (arguments.length > 3) options = checkArguments('queue.schedule', arguments, 3, options);
    return sendChecked(this.#schema, [value], this.#what, ([output]) =>
      super.schedule(name, recurrence, output, options),
    );
  }
}
