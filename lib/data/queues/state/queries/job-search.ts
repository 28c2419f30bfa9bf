import type { ByteWriter } from '../../../../../protocol/byte-writer.ts';
import { writeValue } from '../../../../../protocol/msgpack/msgpack.ts';
import type { KeyedMap } from '../../../../bytes/keyed/keyed-map.ts';
import { writeArrayHeader, writeList } from '../../../../bytes/msgpack-in-place.ts';
import { get48 } from '../../../../machine/shared/due-times.ts';
import { joined, type ReasonRow } from '../../on-call-runs.ts';
import { patternOf, patternWithStatus } from '../../reason-pattern.ts';
import type { JOB_STATES } from '../../operations.ts';
import { type JobAnswers, stateOf } from './job-answers.ts';
import type { JobCursor } from '../job-cursor.ts';
import { JobFilter } from '../job-filter.ts';
import { ID_AT, JOB_AT, JOB_IDS_END, JobKey, KEY_END } from '../job-key.ts';
import type { JobStore } from '../job-store.ts';
import { writeUintOrNil } from '../queue-answers.ts';
import type { QueueCommand } from '../queue-command.ts';
import { State, STATES } from '../queue-head.ts';

type StateName = (typeof JOB_STATES)[number];
/** Returns the first id from a given one on that may match; Infinity if there is none. */
type Source = (from: number) => number;

const DEFAULT_PAGE_LENGTH = 100;
/** Skipping this many jobs of other groups costs as much as examining one job. */
const SKIPPED_PER_JOB = 25;
/** A step of a summary ends when its reasons have this many characters. */
const MAX_SUMMARY_LENGTH = 100_000;

/** Answers the steps of `find` and `reasons`. Each looks at a limited number of jobs, and says where the next one begins. */
export class JobSearch {
  readonly #jobs: JobStore;
  readonly #answers: JobAnswers;

  constructor(jobs: JobStore, answers: JobAnswers) {
    this.#jobs = jobs;
    this.#answers = answers;
  }

  find(job: JobCursor, state: StateName | null, command: QueueCommand, out: ByteWriter, nowMs: number): void {
    const { from, group, limit } = command;
    const filter = new JobFilter(this.#jobs, job.key.queue, command);
    const sources = this.#sources(job, state, command, filter);
    // A source is asked again only when its last answer is used up.
    const ahead = sources.map(() => -1);
    let id = Math.min(from.number, JOB_IDS_END) - 1;
    const matches = (): boolean =>
      this.#answers.read(job) &&
      filter.matches(job) &&
      stateOf(job) === (state ?? stateOf(job)) &&
      (job.state !== null || !group.isGiven || group.text.equals(job.record.read().group));
    const next = (): boolean => {
      for (;;) {
        const isSpent = filter.isSpent;
        for (const [i, source] of sources.entries()) if (ahead[i]! <= id) ahead[i] = source(id + 1);
        id = Math.min(...ahead);
        if (id === Infinity || isSpent) return false;
        job.key.id = id;
        if (matches()) return true;
      }
    };
    writeArrayHeader(out, 2);
    writeList(out, Math.max(1, limit.isGiven ? limit.number : DEFAULT_PAGE_LENGTH), next, () =>
      this.#answers.write(job, out, nowMs),
    );
    writeUintOrNil(out, id === Infinity ? null : id);
  }

  summarize(job: JobCursor, { from, group, byStatus }: QueueCommand, out: ByteWriter): void {
    const jobs = this.#jobs;
    const { key } = job;
    const filter = new JobFilter(jobs, key.queue, { group });
    const rows = new Map<string, ReasonRow>();
    let next: number | null = null;
    let length = 0;
    for (key.id = Math.min(from.number, JOB_IDS_END); key.seekIn(jobs.mapOf(State.failed)); key.id++) {
      if (filter.isSpent || length > MAX_SUMMARY_LENGTH) {
        next = key.id;
        break;
      }
      jobs.read(job, State.failed);
      if (!filter.matches(job)) continue;
      const reason = filter.reasonOf(job)!;
      const pattern =
        byStatus.number === 1 && filter.hasStatuses ? patternWithStatus(reason) : patternOf(reason);
      if (!rows.has(pattern)) length += pattern.length + reason.length;
      rows.set(
        pattern,
        joined(rows.get(pattern), { pattern, jobs: 1, reason, lastFailedMs: job.timeMs, lastId: key.id }),
      );
    }
    writeArrayHeader(out, 2);
    writeValue(
      out,
      Array.from(rows.values(), (row) => [row.pattern, row.jobs, row.reason, row.lastFailedMs, row.lastId]),
    );
    writeUintOrNil(out, next);
  }

  /** Returns the narrowest indexes that have all jobs which may match. */
  #sources(job: JobCursor, state: StateName | null, command: QueueCommand, filter: JobFilter): Source[] {
    const jobs = this.#jobs;
    const { formerKeys } = jobs;
    const { queue } = job.key;
    const place = new JobKey();
    place.queue = queue;
    if (command.key.isGiven) {
      place.id = jobs.keys.idOf(queue, command.key);
      const holders = [place.id, jobs.successors.partnerOf(place)].filter((id) => id > 0);
      return [
        (from) => Math.min(...holders.filter((id) => id >= from)),
        (from) => formerKeys.nextWithKey(queue, command.key.text, from),
      ];
    }
    const inMap =
      (map: KeyedMap): Source =>
      (from) => {
        place.id = from;
        return place.seekIn(map) ? place.id : Infinity;
      };
    // Few jobs are taken or have failed, compared with those that wait.
    if (filter.group === null || state === 'taken' || state === 'failed')
      return mapsOf(jobs, state).map(inMap);
    const done: Source = (from) => formerKeys.nextInGroup(queue, command.group.text, from);
    const open: Source = (from) => {
      place.id = from;
      return this.#nextInGroup(place, filter);
    };
    return [
      ...((state ?? 'done') === 'done' ? [done] : []),
      ...(state === 'done' || filter.group === 0 ? [] : [open]),
    ];
  }

  /**
   * Scans for the group's next job, because an index of jobs by group would slow down every push. If the
   * step's budget is spent first, returns the ID that it has reached.
   */
  #nextInGroup({ bytes, queue }: JobKey, filter: JobFilter): number {
    const cursor = this.#jobs.extras.cursor({ from: Buffer.from(bytes.subarray(JOB_AT, KEY_END)) });
    const { entry } = cursor;
    while (cursor.next() && entry.page.getUint32(entry.keyAt) === queue) {
      if (filter.isSpent || get48(entry.page, entry.headAt) === filter.group)
        return get48(entry.page, entry.keyAt + ID_AT - JOB_AT);
      filter.spend(1 / SKIPPED_PER_JOB);
    }
    return Infinity;
  }
}

/** Returns the maps that have the jobs in a state, or in any. */
export function mapsOf(jobs: JobStore, state: StateName | null): KeyedMap[] {
  if (state === null) return [...STATES.map((one) => jobs.mapOf(one)), jobs.ranked, jobs.results];
  if (state === 'done') return [jobs.results];
  return state === 'waiting' ? [jobs.mapOf(State.waiting), jobs.ranked] : [jobs.mapOf(State[state])];
}
