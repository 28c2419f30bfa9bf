import type { Answer } from '../../client/client-core.ts';
import type { Client } from '../../client/client.ts';
import type { CopyStep, DataCopy, JobChoice, JobId } from '../../operations/data-copy.ts';
import { Status } from '../../../protocol/constants.ts';
import { CordwoodError, errorCodeOfStatus } from '../../../protocol/errors.ts';
import { decodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { anotherRestore, type CopyProgress } from './copy-progress.ts';
import type { Receipts } from './receipts.ts';

/** Commands in flight. Few enough to leave the cluster to its other clients. */
export const WINDOW = 512;
export const WINDOW_BYTES: number = 2 << 20;
const TRANSACTION_STEPS = 128;
const TRANSACTION_BYTES = 256 << 10;
const IDS_IN_RECEIPT = 1000;

/**
 * What is known of a job. It is unfinished if it is `waiting`, `failed`, `cancelled` or
 * `refused`, and its outcome is unknown if it is `held`, `doubted`, `unrecorded` or `substituted`. See also `Fate`.
 */
export type Verdict = Unfinished | 'held' | 'doubted' | 'unrecorded' | 'substituted' | 'finished' | 'present';
type Unfinished = 'waiting' | 'failed' | 'cancelled' | 'refused';

/**
 * What a command does with a job. `expire`: a new cluster inherits the lease of the job's last attempt, and decides at the end
 * of that lease whether the attempt counts.
 */
export type JobAction = 'run' | 'expire' | 'fail' | 'skip';

/** What is known of the jobs of a queue, and what will become of them. */
export interface QueuePlan {
  readonly verdicts: Partial<Record<Verdict, JobId[]>>;
  /** The jobs whose state at the restore point keeps them from simply running. */
  readonly stopped: Map<JobId, 'expire' | 'fail'>;
  /** The removed jobs whose keys later jobs have used, with those keys. */
  readonly reusedKeys: Map<JobId, string>;
  /** The schedules that add a job for a time that has passed: again, or for the first time that the logs show. */
  readonly schedules: Record<'repeated' | 'overdue', string[]>;
  /** See `JobTracking.preview`. */
  cautions: readonly string[];
  /** How many jobs were added after the restore point. Absent unless the later log was replayed. */
  later?: number;
}

/** One map, queue, … that is to be copied. */
export interface Item {
  readonly kind: string;
  readonly copy: DataCopy;
  readonly name: string;
  readonly as: string;
  written: number;
  kept: number;
  /** What the backup lacks of it, in words for people. */
  readonly lost: string[];
  /** See `CopyOptions.onNote`. */
  readonly notes: string[];
  jobs?: JobChoice;
  plan?: QueuePlan;
  /** For the map of a workflow: what has become of the runs that had not ended at the restore point. */
  runs?: { present: number; readonly finished: string[]; readonly unknown: Set<string> };
  /** The jobs or runs that `--replace` deletes, and does not restore. */
  deleted?: JobId[];
  /** For a counter or a stack that the running cluster has: whether the backup's data is added to it. */
  existing?: 'added' | 'kept';
}

/** Where a copy records what it has done. */
export interface CopyRecords {
  readonly progress: CopyProgress;
  /** Null if the token does not permit notes. */
  readonly receipts: Receipts | null;
  /** See `CopyProgress.find`. */
  readonly done: number | null;
}

type ItemStep = readonly [Item, CopyStep];

/** Sends the steps of a restore to the running cluster, in order. Those that add data go in transactions with its progress and receipts. */
export class CopySender {
  readonly #client: Client;
  readonly #progress: CopyProgress;
  readonly #receipts: Receipts | null;
  /**
   * The steps that were sent outside transactions. Their receipts are sent afterwards, while their queue is
   * still paused.
   */
  readonly #unnoted: ItemStep[] = [];
  readonly #onBytes: (bytes: number) => void;
  /**
   * Counts of the steps that add data: done by an earlier attempt (`#doneBefore`), done or sent (`#done`),
   * and passed to `add` (`#seen`).
   */
  readonly #doneBefore: number;
  #done: number;
  #seen = 0;
  #batch: ItemStep[] = [];
  #batchBytes = 0;
  readonly #last: ItemStep[] = [];
  #sent: Promise<void>[] = [];
  #windowSteps = 0;
  #windowBytes = 0;

  constructor(client: Client, { done, progress, receipts }: CopyRecords, onBytes: (bytes: number) => void) {
    this.#client = client;
    client.timeCallsInTurn();
    this.#progress = progress;
    this.#receipts = receipts;
    this.#done = this.#doneBefore = done ?? 0;
    this.#onBytes = onBytes;
  }

  async add(item: Item, step: CopyStep): Promise<void> {
    if (step.isNote === true && this.#receipts === null) return;
    const { length } = step.body;
    if (step.waits === true) {
      this.#sendBatch();
      await this.#settle();
    }
    if (step.isLast === true) this.#last.push([item, step]);
    else if (step.adds !== true) {
      this.#sendBatch();
      this.#unnoted.push([item, step]);
      if (length > 0) this.#send(step.body, (answer) => count([item, step], answer));
      else item.kept += step.items;
    } else if (this.#seen < this.#doneBefore) {
      this.#seen++;
      item[length > 0 ? 'written' : 'kept'] += step.items;
      return;
    } else {
      if (this.#batch.length === TRANSACTION_STEPS || this.#batchBytes + length > TRANSACTION_BYTES)
        this.#sendBatch();
      this.#seen++;
      if (length > 0) this.#batch.push([item, step]);
      else {
        item.kept += step.items;
        this.#unnoted.push([item, step]);
      }
      this.#batchBytes += length;
    }
    if ((this.#windowBytes += length) >= WINDOW_BYTES || ++this.#windowSteps >= WINDOW) await this.#settle();
  }

  async end(): Promise<void> {
    this.#sendBatch();
    await this.#settle();
    // BullMQ jobs are added outside transactions, but cannot run before the last steps.
    if (this.#last.length > 0) await this.#progress.checkGuards();
    for (const last of this.#last) this.#send(last[1].body, (answer) => count(last, answer));
    await this.#settle();
  }

  #sendBatch(): void {
    const batch = this.#batch;
    if (batch.length === 0) return;
    const commands = [...batch, ...this.#receiptsOf(batch)].map(([, { body }]) => body);
    this.#send(this.#progress.transactionOf(this.#done, this.#seen, commands), (answer) => {
      if (answer.status === Status.ok) {
        for (const [item, step] of batch) item.written += step.items;
        return;
      }
      const refusal = decodeValue(answer.body);
      const [step, reason] =
        Array.isArray(refusal) && typeof refusal[0] === 'number'
          ? (refusal as unknown[])
          : [Infinity, refusal];
      const at = this.#progress.commandAt(step as number);
      throw at < 0 ? anotherRestore() : refused((batch[at] ?? batch[0]!)[0], answer.status, reason);
    });
    [this.#done, this.#batch, this.#batchBytes] = [this.#seen, [], 0];
  }

  #receiptsOf(steps: readonly ItemStep[]): ItemStep[] {
    if (this.#receipts === null) return [];
    const receipts: ItemStep[] = [];
    for (const field of ['jobIds', 'blockedIds'] as const) {
      const byItem = new Map<Item, JobId[]>();
      for (const [item, { [field]: ids = [] }] of steps.filter(([{ jobs }]) => jobs !== undefined))
        (byItem.get(item) ?? byItem.set(item, []).get(item)!).push(...ids);
      for (const [item, ids] of byItem)
        while (ids.length > 0) {
          const body = this.#receipts.commandFor(item, ids.splice(0, IDS_IN_RECEIPT), field === 'blockedIds');
          receipts.push([item, { body, items: 0 }]);
        }
    }
    return receipts;
  }

  #send(body: Uint8Array, onAnswer: (answer: Answer) => void): void {
    const sent = this.#client.command(body).then(onAnswer);
    // Prevents an unhandled rejection. `#settle` reports the failure.
    sent.catch(() => undefined);
    this.#sent.push(sent);
  }

  /** Throws the failure of the first command, because later ones may only have followed from it. */
  async #settle(): Promise<void> {
    for (const result of await Promise.allSettled(this.#sent))
      if (result.status === 'rejected') throw result.reason;
    await Promise.all(
      this.#receiptsOf(this.#unnoted.splice(0)).map(async (receipt) =>
        count(receipt, await this.#client.command(receipt[1].body)),
      ),
    );
    this.#onBytes(this.#windowBytes);
    [this.#sent, this.#windowSteps, this.#windowBytes] = [[], 0, 0];
  }
}

function count([item, step]: ItemStep, answer: Answer): void {
  const kept = step.kept?.(answer) ?? 0;
  // Other statuses are results and not errors, such as that a stack already exists.
  if (errorCodeOfStatus(answer.status) !== undefined && kept === 0)
    throw refused(item, answer.status, decodeValue(answer.body));
  step.onAnswer?.(answer);
  item.kept += kept;
  item.written += step.items - kept;
}

function refused({ copy, as }: Item, status: number, reason: unknown): CordwoodError {
  return new CordwoodError(
    errorCodeOfStatus(status) ?? 'BAD_COMMAND',
    `the ${copy.noun} ${as}: ${JSON.stringify(reason)}`,
  );
}
