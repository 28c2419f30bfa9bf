import type { ByteWriter } from '../../../../../protocol/byte-writer.ts';
import { Status } from '../../../../../protocol/constants.ts';
import { CordwoodError } from '../../../../../protocol/errors.ts';
import { encodeValue, writeValue } from '../../../../../protocol/msgpack/msgpack.ts';
import type { Decode } from '../../../../client/calls/call.ts';
import { APART_FROM_READS, type QueryOptions } from '../../../../client/options.ts';
import { call } from '../../../../client/part-calls.ts';
import { isRetryable } from '../../../../client/retry.ts';
import { movableClocks } from '../../../../util/movable-timer.ts';
import { pause } from '../../../../util/runtime.ts';
import { writeKeyOp } from '../../../../data/maps/client/map-codec.ts';
import { MapOp, Maps } from '../../../../data/maps/operations.ts';
import { withFault } from '../../../../client/whose-fault.ts';
import { isOutage } from '../../../../client/outage.ts';
import { hasCode, PAUSE_MS } from '../../../../data/queues/client/retry-command.ts';
import type { JobDetails } from '../../../../data/queues/client/job-types.ts';
import type { Job } from '../../../../data/queues/client/job.ts';
import { QueueOp, Queues } from '../../../../data/queues/operations.ts';
import type { Attempt } from '../../../../data/transactions/client/attempt.ts';
import { readRefusal, Step } from '../../../../data/transactions/client/steps.ts';
import { TransactionOp } from '../../../../data/transactions/operations.ts';
import { RunEdit } from '../../client/run-edit.ts';
import type { Page } from '../../client/run-store.ts';
import { isUntaken } from '../../client/untaken-job.ts';
import { hasMarks, type Parent, parsePlace, type RunJob, type StepRecord } from '../../layout.ts';
import type { WorkerContext } from '../context.ts';
import { type JobEvidence, StoredRun } from '../replay/stored-run.ts';

const LOCAL = { level: 'local' } as const;
const FIRST_PAGE = 400;
/** This many `BUSY` or `TIMEOUT` errors for one call indicate more than an election. */
const MAX_STALLS = 3;

/** The worker no longer has the job of a run. For the queue this is an outage, so it costs no attempt. */
export class RunLost extends CordwoodError {
  constructor(cause?: unknown) {
    super('CLOSED', 'this worker can no longer execute the run, which will be retried', { cause });
    withFault('passing', this);
  }
}

/** What is stored of one run, as the worker that has its job sees it. Every change is conditional on that job. */
export class Journal extends StoredRun {
  readonly job: Job<RunJob>;
  /** A time that the cluster's clock has certainly reached. */
  reachedMs = 0;
  /** How long the worker's slot rests after this job, because a step has used a closed client in its last attempt or run. */
  restMs = 0;
  readonly #onError: WorkerContext['onError'];
  #offsetMs = 0;
  #condition: Uint8Array | undefined;

  constructor({ store, onError }: WorkerContext, job: Job<RunJob>) {
    super(store, job.value.run);
    this.job = job;
    this.#onError = onError;
  }

  /** The cluster's time. It may be a round trip ahead, so no wait that begins now is too short. */
  override get nowMs(): number {
    const { clusterId, runtime } = this.store.calls;
    const ofTest = movableClocks.size === 0 ? undefined : movableClocks.get(clusterId?.() ?? '');
    return Math.ceil(ofTest?.() ?? runtime.now() + this.#offsetMs);
  }

  /** What the child of the step at this place knows of its parent. */
  parentAt(place: string): Parent {
    return { workflow: this.store.workflow, id: this.id, nonce: this.head!.nonce, place };
  }

  /** Whether an operator has just resumed the run after an attempt at this place, or at its input, had held it. */
  isResumedAt(place: string | undefined): boolean {
    const { tried } = this.head!;
    return this.isResumed && tried !== undefined && tried.step === (place && parsePlace(place).name);
  }

  async load(): Promise<void> {
    const [reachedMs, range] = await this.retryCall(() => this.#read());
    this.reachedMs = reachedMs;
    this.fill(range);
  }

  protected override async readJob(): Promise<JobEvidence> {
    const { queueName: name, id, token } = this.job;
    const details = await this.retryCall(() =>
      call<JobDetails<RunJob>>(this.store.calls, Queues.inspect, { name, id }, undefined),
    );
    // A message that came after the take cannot have replaced this job.
    const hasMessages = this.messages.some(({ revision }) => revision <= token);
    return { value: this.job.value, isUntaken: isUntaken(details, hasMessages, 1) };
  }

  /** Reads the time before the run, so that no event that was sent before that time is missing. */
  async #read(): Promise<[number, Page]> {
    const { job, keys, store } = this;
    // The token is the revision of the take. A node that has reached it has everything that earlier holders
    // of the job wrote, and each later message brings another job. So the first read can be local.
    if (this.revision === 0) {
      const read = await Promise.all([
        this.askTime(LOCAL),
        store.page(keys.range, undefined, FIRST_PAGE, LOCAL),
      ]).catch(() => null);
      if (read !== null && !read[1].more && read[1].revision >= job.token) return read;
    }
    return Promise.all([this.askTime(), store.range(keys.range)]);
  }

  /** Resolves to the cluster's time. */
  async askTime(options?: QueryOptions): Promise<number> {
    const { calls } = this.store;
    const { queueName: name, id, token } = this.job;
    const askedAt = calls.runtime.now();
    const nowMs = await call<number>(calls, Queues.expectJob, { name, id, token }, options);
    this.#offsetMs = nowMs - askedAt;
    return nowMs;
  }

  /** Returns the changes of this run within a transaction, which then commits only if the worker still has the run. */
  editIn(attempt: Attempt): RunEdit {
    const edit = new RunEdit(attempt, this.store.workflow, this.id, this.keys);
    edit.requireJob(this.job);
    return edit;
  }

  /** Commits changes, and retries until the cluster responds. The changes must be safe to apply twice. */
  commit<Result>(work: (edit: RunEdit, attempt: Attempt) => Result | Promise<Result>): Promise<Result> {
    return this.retryCall(() => this.store.commit((attempt) => work(this.editIn(attempt), attempt)));
  }

  /** Like `commit`, for changes that depend on the head as it was loaded. */
  changeHead(change: (edit: RunEdit) => void): Promise<void> {
    return this.commit((edit) => {
      edit.requireHead(this.headRevision);
      change(edit);
    });
  }

  /** Stores that a step which was waiting has lost its race, and cancels its child. */
  abandon(place: string, record: StepRecord): Promise<void> {
    const { keys } = this;
    const { child } = record;
    return this.commit(async (edit, attempt) => {
      if (child !== undefined) {
        const own = new RunEdit(attempt, child.workflow, child.id);
        await own.cancel(this.store.wallNow(), true, this.parentAt(place));
        edit.deletePart(`${keys.inbox}child/${place}`);
      }
      // Remove the child from the record, so that its outcome is not sent to an inbox where nothing would
      // receive it.
      edit.putPart(this.head!, keys.steps + place, { ...record, state: 'abandoned', child: undefined });
    });
  }

  /** Like a `commit` of one `putPart`. It is written by hand, because every step takes this path. */
  put(key: string, value: Uint8Array): Promise<void> {
    const { job, store } = this;
    const { name } = store;
    const isMarked = hasMarks(this.head!);
    const decode: Decode<void> = (status, bytes, start, end) => {
      if (status === Status.ok) return;
      const steps = [Queues.expectJob, Maps.put, Maps.put].map((operation) => new Step(operation, { name }));
      throw readRefusal(status, bytes, start, end, steps).error;
    };
    const writeBody = (out: ByteWriter): void => {
      // `[commit, [condition], [changes]]`
      out.u8(0x93).u8(TransactionOp.commit).u8(0x91);
      out.bytes((this.#condition ??= encodeValue([QueueOp.expect, name, 0, job.id, job.token])));
      writeKeyOp(out.u8(isMarked ? 0x92 : 0x91), MapOp.put, name, key, 4);
      out.bytes(value);
      if (!isMarked) return;
      writeKeyOp(out, MapOp.put, name, this.keys.markOf(key), 4);
      writeValue(out, this.head!.nonce);
    };
    // Without `APART_FROM_READS`, a step would wait whenever the program reads the workflow's runs through
    // the same client.
    return this.retryCall(() => store.calls.write(APART_FROM_READS, decode, writeBody));
  }

  /**
   * Retries a call until the cluster has answered. A step's result must outlast an outage or a full disk, or
   * its step would run again.
   *
   * @throws RunLost
   */
  async retryCall<Result>(send: () => Promise<Result>): Promise<Result> {
    const { job } = this;
    for (let stalls = 0; ;) {
      try {
        return await send();
      } catch (error) {
        if (hasCode(error, 'CONFLICT', 'NOT_FOUND', 'CLOSED')) throw new RunLost(error);
        if (!isRetryable(error) && !(hasCode(error, 'LIMIT') && isOutage(error))) throw error;
        // After its lease, the job is still ours until another worker takes it. Only the cluster knows that.
        const isOver = (job.end ?? 'lost') !== 'lost' || (job.workerStopped!.aborted && job.hasLapsed());
        if (isOver) throw new RunLost(error);
        if (hasCode(error, 'BUSY', 'TIMEOUT') && ++stalls === MAX_STALLS) {
          // Give up if the run is not loaded yet: it has no result to lose, and other runs may need its slot.
          if (this.revision === 0) throw error;
          this.#onError(error, { id: this.id });
        }
        await pause(this.store.calls.runtime, PAUSE_MS * 2 ** Math.min(stalls >> 1, 3));
      }
    }
  }
}
