import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { Status } from '../../../../protocol/constants.ts';
import type { Fields, Operation, Result } from '../../../../protocol/operations/operation.ts';
import type { JobDetails } from '../../../../lib/data/queues/client/job-types.ts';
import { QueueLevel } from '../../../../lib/data/queues/levels.ts';
import { Queues as Table } from '../../../../lib/data/queues/operations.ts';
import { QueuePart } from '../../../../lib/data/queues/state/queue-part.ts';
import { featureOfLevel } from '../../../../lib/machine/features.ts';
import { machineError } from '../../../../lib/machine/shared/answer-value.ts';
import {
  AS_OBJECTS,
  asRecord,
  readAnswer,
  writeRequest,
} from '../../../../lib/machine/shared/operation-codec.ts';
import { chunked, collect } from '../../../machine/support/run-machine.ts';
import { NewJobs, type Taken } from './queues.ts';

export interface Held extends Taken {
  readonly tries: number;
  readonly atOnce?: number;
}

/** The queue `q` of a part at the level `attempts`, asked through the table of operations. */
export class RecordedJobs extends NewJobs {
  /** `isUpgraded`: false leaves it at the level before, until `upgrade`. */
  constructor(isUpgraded = true) {
    super();
    if (isUpgraded) this.upgrade();
  }

  upgrade(): void {
    this.part.activate(featureOfLevel(QueueLevel.attempts));
  }

  /** Returns null for an answer that is `empty`, and throws a refusal. */
  send(operation: Operation, fields: Fields = {}): Result | null {
    const request = new ByteWriter(64);
    writeRequest(request, operation, { name: 'q', ...fields }, AS_OBJECTS);
    const bytes = request.take();
    const out = new ByteWriter(64);
    const isWrite = operation.right === 'write';
    const meta = { index: 1, timeMs: this.timeMs, revision: isWrite ? ++this.revision : this.revision };
    const status = this.part[isWrite ? 'apply' : 'query'](bytes, 0, bytes.length, out, meta);
    if (status === Status.empty) return null;
    if (status !== Status.ok) throw machineError(status, out.buffer, 0, out.position);
    const { answers } = operation;
    return asRecord(operation, answers && readAnswer(answers, out.buffer, 0, out.position, AS_OBJECTS));
  }

  /** Executes an operation that takes several steps. */
  async execute(operation: Operation, fields: Fields = {}): Promise<Result> {
    return (await operation.run!(operation, fields, async (step, given) => this.send(step, given)))!;
  }

  add(value: unknown, fields: Fields = {}): number {
    return this.send(Table.push, { value, ...fields })!['id'] as number;
  }

  takeAs(worker: string | undefined, count = 1, fields: Fields = {}): Held[] {
    return (this.send(Table.takeMany, { count, worker, ...fields })?.['jobs'] ?? []) as unknown as Held[];
  }

  report(operation: Operation, { id, token }: Taken, fields: Fields = {}): Result | null {
    return this.send(operation, { id, token, ...fields });
  }

  /** Adds a job that fails permanently. No other job may wait. */
  addFailed(reason: string, fields: Fields = {}, value: unknown = null): number {
    const id = this.add(value, fields);
    this.report(Table.fail, this.take()!, { reason, final: true });
    return id;
  }

  inspect(id: number): JobDetails {
    return this.send(Table.inspect, { id }) as unknown as JobDetails;
  }

  outcomes(id: number): string[] {
    return this.inspect(id).attempts.map(({ outcome }) => outcome);
  }

  async find(query: Fields): Promise<JobDetails[]> {
    const found: JobDetails[] = [];
    for (let after: unknown = 0; after !== null;) {
      const { jobs, next } = await this.execute(Table.find, { ...query, after });
      found.push(...(jobs as unknown as JobDetails[]));
      after = next;
    }
    return found;
  }

  get counts(): readonly number[] {
    const { waiting, delayed, taken, failed } = this.stats()!;
    return [waiting, delayed, taken, failed];
  }

  override async restart(): Promise<void> {
    const part = new QueuePart();
    part.restoreFeatures([featureOfLevel(this.part.level.inForce)]);
    await part.restore(chunked(collect(this.part.snapshot())));
    this.part = part;
  }
}
