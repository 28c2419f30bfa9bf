import { randomUUID } from 'node:crypto';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { bytesOfValue } from '../../../../protocol/msgpack/encoded.ts';
import { encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { activeTraceparent } from '../../../util/open-telemetry.ts';
import { MapInTransaction } from '../../../data/maps/client/map-in-transaction.ts';
import { Maps } from '../../../data/maps/operations.ts';
import { hasCode } from '../../../data/queues/client/retry-command.ts';
import type { Job } from '../../../data/queues/client/job.ts';
import { QueueInTransaction } from '../../../data/queues/client/queue-in-transaction.ts';
import { Queues } from '../../../data/queues/operations.ts';
import type { Attempt } from '../../../data/transactions/client/attempt.ts';
import {
  adviceAtDeadEnd,
  cut,
  describeFailure,
  describeRun,
  failureOf,
  lostRun,
  noResult,
  noRun,
} from '../errors.ts';
import {
  CANCEL_PLACE,
  checkFormat,
  CODE_KEY,
  type Deployed,
  FORMAT,
  hasMarks,
  type Head,
  heldKey,
  type Listed,
  listKey,
  type Message,
  type Parent,
  rejoinKey,
  type Routing,
  type RunJob,
  RunKeys,
  type StepRecord,
  storeName,
  UNDOING_FORMAT,
  type UpkeepJob,
  upkeepKey,
  upkeepName,
} from '../layout.ts';
import { checkSize, EVENT_KEY_MS, MAX_EVENT_BYTES, MAX_PENDING_EVENTS, MAX_VALUE_BYTES } from '../limits.ts';
import { randomNonce } from '../step-key.ts';
import type { RunInfo } from '../types.ts';
import { hasRoomFor, type InboxReads, isAwaited } from './inbox-room.ts';

const MAX_REASON_LENGTH = 200;
/**
 * Limits `onFailed`, so that calls that hang do not occupy the slots that notify parents about their
 * children.
 */
const REPORT_LIMIT_MS = 300_000;
/** A run that waits without a timeout has a job too. Otherwise it could not be told from one that has lost its job. */
const LONGEST_PARKING_MS = 365 * 86_400_000;

const REOPENED = {
  state: 'running',
  endedMs: undefined,
  error: undefined,
  failedJob: undefined,
  deadEnd: undefined,
  held: undefined,
} as const;

/** `version`: that of the code which starts the run, since older code may not understand its input. */
export type NewRun = Pick<Head, 'group' | 'priority' | 'version' | 'isChecked'> & {
  /** Default: a random one. */
  readonly nonce?: string | undefined;
};

/**
 * Numbers the events, so that their keys sort in send order. The events of one transaction all have the same
 * revision.
 */
let sent = 0;

/** The changes that one transaction makes to one run. Each keeps the head, the list and the jobs in step. */
export class RunEdit {
  readonly keys: RunKeys;
  readonly map: MapInTransaction;
  readonly #attempt: Attempt;
  readonly #workflow: string;
  readonly #id: string;

  constructor(attempt: Attempt, workflow: string, id: string, keys: RunKeys = new RunKeys(id)) {
    const name = storeName(workflow);
    this.keys = keys;
    this.map = attempt.handle('map', name, () => new MapInTransaction(attempt, name));
    this.#attempt = attempt;
    this.#workflow = workflow;
    this.#id = id;
  }

  get runs(): QueueInTransaction<RunJob> {
    return this.#queue(storeName(this.#workflow));
  }

  get upkeep(): QueueInTransaction<UpkeepJob> {
    return this.#queue(upkeepName(this.#workflow));
  }

  /** Also finds the head of a run that is being removed. */
  async readAnyHead(): Promise<Head | undefined> {
    const head = (await this.map.get(this.keys.head)) as Head | undefined;
    if (head !== undefined) checkFormat(this.#id, head);
    return head;
  }

  async readHead(): Promise<Head | undefined> {
    const head = await this.readAnyHead();
    return head?.isRemoved === true ? undefined : head;
  }

  requireJob({ queueName: name, id, token }: Job): void {
    this.#attempt.require(Queues.expectJob, { name, id, token });
  }

  requireHead(revision: number): void {
    this.#attempt.require(Maps.expect, { name: this.map.name, key: this.keys.head, revision });
  }

  /** Requires that the inbox has `count` messages, and none newer than `revision`. */
  requireInbox(count: number, revision: number): void {
    this.#attempt.require(Maps.expectRange, {
      name: this.map.name,
      prefix: this.keys.inbox,
      count,
      revision,
    });
  }

  requireFreeId(): void {
    this.requireHead(0);
    this.#attempt.require(Maps.expect, { name: this.map.name, key: this.keys.taken, revision: 0 });
  }

  /**
   * Whether the run's id is in use. Also true for a run that has lost its head, which a worker is then asked
   * to check.
   */
  async isTaken(): Promise<boolean> {
    const [head, startedMs] = await Promise.all([this.readAnyHead(), this.map.get(this.keys.taken)]);
    if (head === undefined && startedMs !== undefined)
      this.upkeep.push({ task: 'check', run: this.#id }, { key: `check/${this.#id}` });
    return head !== undefined || startedMs !== undefined;
  }

  /** Deletes the run's index keys, which would otherwise make it look lost once its head is gone. */
  unlist(head: Head): void {
    this.map.delete(listKey(this.#id, head));
    this.map.delete(this.keys.taken);
    if (head.held !== undefined) this.map.delete(heldKey(this.#id));
  }

  /** Puts a value that is encoded already. The transaction's own reads do not see it. */
  putEncoded(key: string, value: Uint8Array): void {
    this.#attempt.change(Maps.put, { name: this.map.name, key, value });
  }

  /** Puts a record or a message, with its mark. */
  putPart(head: Head, key: string, part: StepRecord | Message | Uint8Array): void {
    if (part instanceof Uint8Array) this.putEncoded(key, part);
    else this.map.put(key, part);
    if (hasMarks(head)) this.map.put(this.keys.markOf(key), head.nonce);
  }

  deletePart(key: string): void {
    this.map.delete(key);
    this.map.delete(this.keys.markOf(key));
  }

  clearParts(prefix: string): void {
    this.map.clear(prefix);
    this.map.clear(this.keys.markOf(prefix));
  }

  /** Adds a run whose id is free. */
  create(input: unknown, startedMs: number, options: NewRun, parent?: Parent): void {
    const { group, priority, version, isChecked, nonce = randomNonce() } = options;
    const traceparent = activeTraceparent();
    const head: Head = {
      format: FORMAT,
      state: 'running',
      nonce,
      startedMs,
      isChecked,
      group,
      priority,
      traceparent,
      parent,
      version,
      // A program without the code cannot know which workers the run will get, so the first worker sets this.
      isDeclared: version === undefined ? undefined : true,
      hasInput: this.putInput(input),
    };
    this.map.put(this.keys.head, head);
    this.map.put(listKey(this.#id, head), listedOf(head));
    this.map.put(this.keys.taken, startedMs);
    const untaken = version !== undefined;
    this.#createdRuns.set(this.#id, untaken);
    this.wake(head, untaken);
  }

  /** Resolves to false if the id is taken. */
  async start(input: unknown, startedMs: number, options: NewRun): Promise<boolean> {
    const isTaken = await this.isTaken();
    if (isTaken && (await this.readAnyHead())?.isRemoved === true)
      throw new CordwoodError(
        'CONFLICT',
        `${this.#run} is being deleted: call delete to finish the deletion, then start the run again`,
      );
    if (!isTaken) this.create(input, startedMs, options);
    return !isTaken;
  }

  /** Returns `hasInput` for the head. */
  putInput(input: unknown): true | undefined {
    const bytes = bytesOfValue(input);
    checkSize('the input of a run', bytes, MAX_VALUE_BYTES);
    if (input === undefined) this.map.delete(this.keys.input);
    else this.putEncoded(this.keys.input, bytes);
    return input !== undefined || undefined;
  }

  /** Replaces the head, and moves the run to the list of its new state. */
  replaceHead(old: Head, wanted: Head): void {
    let head = wanted;
    if (head.state !== 'running' && head.held !== undefined) head = { ...head, held: undefined };
    if (head.state === 'cancelled' && head.format === UNDOING_FORMAT) head = { ...head, format: FORMAT };
    this.map.put(this.keys.head, head);
    if (head.state === old.state && head.traceparent === old.traceparent && head.held === old.held) return;
    if (head.held !== undefined) this.map.put(heldKey(this.#id), true);
    else if (old.held !== undefined) this.map.delete(heldKey(this.#id));
    if (head.state !== old.state) this.map.delete(listKey(this.#id, old));
    this.map.put(listKey(this.#id, head), listedOf(head));
  }

  /** Makes the run's job due now. If a worker has it, another job follows that one. */
  wake({ group, priority, traceparent }: Routing, untaken = false): void {
    this.runs.push(
      { run: this.#id, untaken },
      { key: this.#id, debounce: true, group, priority, traceparent },
    );
  }

  /**
   * Ends the run's job, and adds one for `runAt`. Without `debounce`, this push leaves alone a job that a `wake` has added
   * meanwhile, so a wake-up only ever moves earlier.
   */
  park(job: Job, { group, priority, traceparent }: Routing, runAt: number): void {
    this.runs.ack(job, undefined);
    const time = runAt < Infinity ? { runAt } : { delayMs: LONGEST_PARKING_MS };
    this.runs.push(
      { run: this.#id, isParked: true },
      { key: this.#id, group, priority, traceparent, ...time },
    );
  }

  /** Ends the run's job, and adds the first job of its next round. That is due now, so it can replace a pending wake-up. */
  beginRound(job: Job, { group, priority, traceparent }: Routing): void {
    this.runs.ack(job, undefined);
    this.runs.push(
      { run: this.#id, isParked: true },
      { key: this.#id, debounce: true, group, priority, traceparent },
    );
  }

  /** Plans what follows the end of a run. */
  plan(task: 'close' | 'expire', delayMs = 0): void {
    this.upkeep.push({ task, run: this.#id }, { key: upkeepKey(this.#id), debounce: true, delayMs });
  }

  /** Adds a job that makes a worker call `onFailed`. */
  planReport(info: RunInfo): void {
    this.upkeep.push({ task: 'report', run: this.#id, info }, { timeLimitMs: REPORT_LIMIT_MS });
  }

  /** Adds a job that makes a worker check the children that the run waits for. */
  planRejoin(): void {
    this.upkeep.push({ task: 'rejoin', run: this.#id }, { key: rejoinKey(this.#id), debounce: true });
  }

  /**
   * Resolves to false for a duplicate. `reads` looks at the inbox outside the transaction, so that senders do
   * not conflict.
   */
  async send(message: Message, key: string | undefined, reads: InboxReads): Promise<boolean> {
    const { keys, map } = this;
    checkSize('the value of an event', encodeValue(message.value), MAX_EVENT_BYTES);
    const [head, seen, count] = await Promise.all([
      this.readHead(),
      key === undefined ? undefined : map.get(keys.seen + key),
      reads.count(keys.inbox),
    ]);
    if (head === undefined) throw noRun(this.#workflow, this.#id);
    // Also check `#sentKeys`, because two sends in one transaction may have read concurrently.
    const earlier = seen ?? (key === undefined ? undefined : this.#sentKeys.get(key));
    if (earlier === message.event) return false;
    if (earlier !== undefined)
      throw new CordwoodError(
        'KEY_REUSED',
        `${this.#run} was already sent a different event with this idempotency key`,
      );
    if (head.state === 'done' || head.state === 'cancelled')
      throw new CordwoodError('CONFLICT', `${this.#run} accepts no more events: it is ${head.state}`);
    if (head.isLost === true) throw lostRun(this.#workflow, this.#id, head.error!);
    if (head.isCancelling === true && !(await isAwaited(message.event!, reads, keys, head)))
      throw new CordwoodError(
        'CONFLICT',
        `${this.#run} is being cancelled, and accepts only events that its onCancel handlers are waiting for`,
      );
    if (!(await hasRoomFor(message.event!, count, reads, keys, head)))
      throw new CordwoodError(
        'LIMIT',
        `${this.#run} has ${MAX_PENDING_EVENTS} events that it has not received ` +
          'yet: wait until it has received some before sending more',
      );
    if (key !== undefined) {
      map.put(keys.seen + key, message.event, { ttlMs: EVENT_KEY_MS });
      this.#sentKeys.set(key, message.event);
    }
    const name = `${(sent++).toString(36).padStart(10, '0')}-${randomUUID()}`;
    const untaken = this.#createdRuns.get(this.#id);
    this.#deliver(head, name, key === undefined ? message : { ...message, receipt: key }, untaken);
    return true;
  }

  /** Resolves to false if the run is done or cancelled already. With `parent`, only a child of that one is cancelled. */
  async cancel(nowMs: number, hasRoom: boolean, parent?: Parent, isForced = false): Promise<boolean> {
    const [head, code] = await Promise.all([
      this.readHead(),
      (this.map.get(CODE_KEY) as Promise<Deployed | undefined>).catch((error: unknown) => {
        if (!hasCode(error, 'DATA_LOST')) throw error;
        return undefined;
      }),
    ]);
    if (parent !== undefined && !isChildOf(head, parent)) return false;
    if (head === undefined) throw noRun(this.#workflow, this.#id);
    if (head.state === 'done' || head.state === 'cancelled') return false;
    // A run that is older than the code with `undoOnCancel` may not be marked `canUndo` yet.
    const predatesUndo =
      code !== undefined && code.undoingHash === code.hash && head.startedMs <= code.sinceMs;
    if ((head.canUndo === true || predatesUndo) && head.isLost !== true && !isForced)
      return this.#askToUndo(head);
    this.cancelJobs(head);
    const endedMs = Math.max(nowMs, head.startedMs);
    this.replaceHead(head, { ...head, state: 'cancelled', endedMs, failedJob: undefined });
    if (hasRoom) this.plan('close');
    else {
      // In a full cluster, the command must free as much as it adds, so the workers add the `close` job when
      // there is room.
      if (head.state === 'failed') this.upkeep.cancel(upkeepKey(this.#id));
      if (code !== undefined && code.lacksJobs !== true) this.map.put(CODE_KEY, { ...code, lacksJobs: true });
    }
    return true;
  }

  /** The run keeps its job, so that the results of its running steps are stored, and can be undone. */
  #askToUndo(head: Head): boolean {
    if (head.isCancelling === true) return false;
    if (head.state === 'failed') {
      this.cancelJobs(head);
      this.upkeep.cancel(upkeepKey(this.#id));
    }
    const format = hasMarks(head) ? UNDOING_FORMAT : head.format;
    const undoing: Head = { ...head, ...REOPENED, format, isCancelling: true, retryFrom: undefined };
    this.replaceHead(head, undoing);
    this.#deliver(undoing, CANCEL_PLACE, { place: CANCEL_PLACE, sentMs: 0 });
    return true;
  }

  /** Marks a failed run as running again. The run needs a job: the caller has one, or calls `wake`. */
  reopen(head: Head, retrySteps?: readonly string[]): void {
    this.replaceHead(head, { ...head, ...REOPENED, retrySteps });
    this.upkeep.cancel(upkeepKey(this.#id));
  }

  /**
   * Resolves to false if the run is running already. Without `steps`, it refuses a retry that would only fail again.
   *
   * @param paused the places of steps that wait for their next attempt, which they then make now
   */
  async retry(steps?: readonly string[], paused: readonly string[] = []): Promise<boolean> {
    const head = await this.readHead();
    if (head === undefined) throw noRun(this.#workflow, this.#id);
    if (head.state === 'running') {
      for (const place of paused)
        this.putPart(head, `${this.keys.inbox}retry/${place}`, { place, sentMs: 0 });
      // Somebody may have removed its job from the queue.
      this.wake(head);
      return false;
    }
    if (head.state !== 'failed')
      throw new CordwoodError('CONFLICT', `${this.#run} cannot be retried: it is ${head.state}`);
    if (head.isLost === true) throw lostRun(this.#workflow, this.#id, head.error!);
    const deadEnd = steps === undefined ? head.deadEnd : undefined;
    if (
      deadEnd !== undefined &&
      deadEnd.code === ((await this.map.get(CODE_KEY)) as Deployed | undefined)?.hash
    )
      throw new CordwoodError(
        'CONFLICT',
        `${this.#run} would only fail again: ${adviceAtDeadEnd(deadEnd.steps)}. ` +
          'If you have changed a function that the workflow calls, retry with steps: []',
      );
    this.cancelJobs(head);
    this.reopen(head, steps);
    this.wake(head);
    return true;
  }

  cancelJobs({ failedJob }: Head): void {
    if (failedJob !== undefined) this.runs.cancel(failedJob);
    this.runs.cancel(this.#id);
  }

  /** Sends the end of this run to its parent, if that waits for it. One that is still running counts as cancelled. */
  async tellParent({ parent, state, result, error, endedMs, startedMs, isLost }: Head): Promise<void> {
    if (parent === undefined) return;
    const edit = new RunEdit(this.#attempt, parent.workflow, parent.id);
    const { place } = parent;
    const [head, record, told] = await Promise.all([
      edit.readHead(),
      edit.map.get(edit.keys.steps + place),
      edit.map.get(`${edit.keys.inbox}child/${place}`) as Promise<Message | undefined>,
    ]);
    if (head?.nonce !== parent.nonce || head.state === 'done' || head.state === 'cancelled') return;
    const step = record as StepRecord | undefined;
    if (step?.order !== undefined || step?.child?.id !== this.#id) return;
    // Do not report a child that has lost data. Its parent would treat that as a failure, and might refund
    // what the child has shipped.
    if (isLost === true && state !== 'cancelled') {
      edit.planRejoin();
      return;
    }
    if (state === 'done' && told !== undefined && told.error === undefined) return;
    const failure = noResult(this.#workflow, this.#id, state === 'failed' ? error : undefined);
    const outcome =
      state === 'done' ? { value: result } : { error: { ...failureOf(failure), stack: error?.stack } };
    edit.#deliver(head, `child/${place}`, { place, sentMs: endedMs ?? startedMs, ...outcome });
  }

  /** A failed run keeps its messages for a retry. */
  #deliver(head: Head, key: string, message: Message, untaken?: boolean): void {
    this.putPart(head, this.keys.inbox + key, message);
    if (head.state === 'running') this.wake(head, untaken);
  }

  /** The workflow's runs that this transaction adds: by ID, the `untaken` of their jobs. */
  get #createdRuns(): Map<string, boolean> {
    return this.#attempt.handle('createdRuns', this.#workflow, () => new Map<string, boolean>());
  }

  get #sentKeys(): Map<string, unknown> {
    return this.#attempt.handle('events', `${this.#workflow}/${this.#id}`, () => new Map<string, unknown>());
  }

  get #run(): string {
    return describeRun(this.#workflow, this.#id);
  }

  #queue<Value>(name: string): QueueInTransaction<Value> {
    return this.#attempt.handle('queue', name, () => new QueueInTransaction<Value>(this.#attempt, name));
  }
}

export function isChildOf(head: Head | undefined, { workflow, id, nonce, place }: Parent): boolean {
  const own = head?.parent;
  return own?.workflow === workflow && own.id === id && own.nonce === nonce && own.place === place;
}

export function listedOf({ startedMs, endedMs, group, priority, traceparent, error, held }: Head): Listed {
  return {
    startedMs,
    endedMs,
    group,
    priority,
    traceparent,
    reason: error && cut(describeFailure(error), MAX_REASON_LENGTH),
    held: held && { sinceMs: held.sinceMs, step: held.step, reason: cut(held.reason, MAX_REASON_LENGTH) },
  };
}
