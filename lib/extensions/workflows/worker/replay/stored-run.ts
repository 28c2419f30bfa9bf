import { encodeValue } from '../../../../../protocol/msgpack/msgpack.ts';
import type { QueryOptions } from '../../../../client/options.ts';
import { hasCode } from '../../../../data/queues/client/retry-command.ts';
import type { Entry, Page, RunStore } from '../../client/run-store.ts';
import { isUntaken, jobsOfRun, onlyJob } from '../../client/untaken-job.ts';
import {
  type Frontier,
  type Head,
  isKnownFormat,
  lowestVersionOf,
  type Message,
  type RunJob,
  RunKeys,
  type StepRecord,
} from '../../layout.ts';
import { missingPart } from './missing-part.ts';

/** The approximate size of a mark in a list, excluding its key. */
const MARK_BYTES = 22;

/** What a run's job shows: its value, and whether it `isUntaken`. */
export interface JobEvidence {
  readonly value: RunJob | null;
  readonly isUntaken: boolean;
}

/** What lets code fit a journal that was written without declarations. */
export interface Adoption {
  /** The places of finished steps that the code skips, or has in another order. */
  readonly waived: readonly string[];
  /** See `Head`. */
  readonly additions: readonly string[] | undefined;
}

/** What was read of one run. It serves one replay, which takes its records out, and whose code may change their values. */
export class StoredRun {
  readonly id: string;
  readonly keys: RunKeys;
  readonly store: RunStore;
  /** Undefined if the run is gone. */
  head: Head | undefined;
  headRevision = 0;
  input: unknown;
  /** The `order` of its `Frontier`; -1 if the current round has none. */
  frontier = -1;
  /** Names a part that the run has lost. */
  missing: string | undefined;
  /** By their places: the records that were loaded, and that the code has not asked for yet. */
  readonly records: Map<string, StepRecord> = new Map();
  /** The inbox when it was loaded, and the revision up to which that is complete. */
  messages: Entry<Message>[] = [];
  revision = 0;
  /** The number and size of all records. */
  steps = 0;
  bytes = 0;
  /** The number of children whose outcome the run has not received. */
  openChildren = 0;
  /** Whether an operator has just resumed the run. */
  isResumed = false;
  /** True only if `checkUnstarted` has found that no code has run in the current round. */
  #isUnstarted = false;

  constructor(store: RunStore, id: string) {
    this.id = id;
    this.keys = new RunKeys(id);
    this.store = store;
  }

  /** Reads a run without having its job. Resolves to undefined unless it is running, whole, and in a known format. */
  static async read(store: RunStore, id: string, query?: QueryOptions): Promise<StoredRun | undefined> {
    const run = new StoredRun(store, id);
    run.fill(await store.range(run.keys.range, query));
    const { head, missing, records } = run;
    if (head?.state !== 'running' || !isKnownFormat(head.format) || missing !== undefined) return undefined;
    // Otherwise a changed wait, which the resume accepts, would hide the skipped steps that it must waive.
    run.isResumed = head.isResumed === true;
    // Ignore the records of earlier rounds. A long journal is removed only some time after `continueAsNew`.
    for (const place of records.keys()) if (!place.startsWith(`${head.round ?? 0}/`)) records.delete(place);
    if (records.size < run.steps) [run.steps, run.bytes] = [records.size, 0];
    return run;
  }

  get nowMs(): number {
    return this.head!.startedMs;
  }

  /** Changes what was read as if the adoption had been stored. */
  assume({ waived, additions }: Adoption): void {
    const { records } = this;
    for (const place of waived)
      if (records.has(place)) records.set(place, { ...records.get(place)!, isWaived: true });
    if (additions !== undefined) this.head = { ...this.head!, additions };
  }

  /** Returns the option `added` of the step at a place, given that of the code. */
  addedAt(place: string, added: boolean | undefined): boolean | undefined {
    return this.head!.additions?.includes(place) === true || added;
  }

  /** Returns the lowest version once code of this `version` works on the run. */
  lowestVersionWith(version: number): number {
    return this.#isUnstarted ? version : Math.min(lowestVersionOf(this.head!), version);
  }

  /**
   * Finds out whether an older run may start on code of this `version`. An empty journal does not show that, because the
   * first step may have had its effect. Call this before a retry or a resume has removed its traces.
   */
  async checkUnstarted(version: number, query?: QueryOptions): Promise<void> {
    const { head } = this;
    if (head?.state !== 'running' || lowestVersionOf(head) >= version) return;
    for (const place of this.records.keys()) if (place.startsWith(`${head.round ?? 0}/`)) return;
    const job = await this.readJob(query);
    // Every worker stores its version before the first step. A stored head may omit the version 0, which then shows only in a
    // later round, in a step that has held the run, or in the first job of a run that was started with the code.
    const hasVersion =
      (head.version ?? head.round ?? head.tried?.step) !== undefined || job?.value?.untaken === true;
    const wasStopped = (head.held ?? head.isResumed ?? head.retryFrom) !== undefined;
    this.#isUnstarted = !hasVersion || (!wasStopped && job?.isUntaken === true);
  }

  protected async readJob(query?: QueryOptions): Promise<JobEvidence | undefined> {
    const jobs = await jobsOfRun(this.store.calls, this.store.name, this.id, query).catch(
      (error: unknown) => {
        // Ignore these errors, so that `check` needs only the permission to read the journal.
        if (hasCode(error, 'UNAUTHORIZED', 'NOT_FOUND')) return [];
        throw error;
      },
    );
    const job = onlyJob(jobs);
    return job && { value: job.value, isUntaken: isUntaken(job, this.messages.length > 0) };
  }

  protected fill(range: Page): void {
    const { keys, records } = this;
    const { entries, revision } = range;
    let { bytes } = range;
    let frontier: Frontier | undefined;
    records.clear();
    this.head = this.input = undefined;
    this.messages = [];
    this.openChildren = 0;
    for (const entry of entries) {
      const { key, value } = entry;
      if (key.startsWith(keys.steps)) records.set(key.slice(keys.steps.length), value as StepRecord);
      else if (key.startsWith(keys.inbox)) this.messages.push(entry as Entry<Message>);
      else if (key.startsWith(keys.marks)) bytes -= key.length + MARK_BYTES;
      else if (key === keys.input) this.input = value;
      else if (key === keys.frontier) frontier = value as Frontier;
      else if (key === keys.head) [this.head, this.headRevision] = [value as Head, entry.revision];
    }
    for (const { child, order } of records.values())
      if (child !== undefined && order === undefined) this.openChildren++;
    this.missing = this.head && missingPart(keys, this.head, range);
    this.frontier =
      frontier?.round === (this.head?.round ?? 0) && frontier.nonce === this.head?.nonce
        ? frontier.order
        : -1;
    this.revision = revision;
    this.steps = records.size;
    this.bytes = this.messages.reduce((rest, { value }) => rest - encodeValue(value).length, bytes);
  }
}
