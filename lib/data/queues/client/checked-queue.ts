import type { CommandOptions } from '../../../client/options.ts';
import type { PartCalls } from '../../../client/part-calls.ts';
import { sendChecked, type StandardSchema } from '../../../util/standard-schema.ts';
import type { Recurrence } from '../recurrence/recurrence.ts';
import { JobQueue } from './job-queue.ts';
import type { JobOptions, PushOptions, ScheduleOptions } from './job-types.ts';

/** A queue with a schema. It is a class of its own so that other queues pay nothing for it. */
export class CheckedQueue extends JobQueue {
  readonly #schema: StandardSchema;
  readonly #what = `the queue ${JSON.stringify(this.name)}`;

  constructor(calls: PartCalls, name: string, schema: StandardSchema) {
    super(calls, name);
    this.#schema = schema;
  }

  override push(value: unknown, options?: PushOptions): Promise<number> {
    return sendChecked(this.#schema, [value], this.#what, ([output]) => super.push(output, options));
  }

  override pushMany(values: readonly unknown[], options?: CommandOptions & JobOptions): Promise<number[]> {
    if (!Array.isArray(values)) return super.pushMany(values, options);
    return sendChecked(this.#schema, values, this.#what, (outputs) => super.pushMany(outputs, options));
  }

  override schedule(
    name: string,
    recurrence: Recurrence,
    value: unknown,
    options?: ScheduleOptions,
  ): Promise<number> {
    return sendChecked(this.#schema, [value], this.#what, ([output]) =>
      super.schedule(name, recurrence, output, options),
    );
  }
}
