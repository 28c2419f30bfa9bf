import { ByteWriter, getU64 } from '../../../../../protocol/byte-writer.ts';
import { QueueOp } from '../../operations.ts';
import { decodeValue } from '../../../../../protocol/msgpack/msgpack.ts';
import type { KeyedEntry } from '../../../../bytes/keyed/keyed-entry.ts';
import { readableEntries } from '../../../../bytes/keyed/readable-entries.ts';
import { unlessLost, UnreadablePage } from '../../../../bytes/paging/bad-pages.ts';
import { writeArrayHeader, writeStrBytes, writeUint } from '../../../../bytes/msgpack-in-place.ts';
import type { Calendar } from '../../../../machine/state-machine.ts';
import { type CronRule, plan, readRule, UNPLANNED } from '../../recurrence/schedule-rule.ts';
import { Run } from './schedule-runs.ts';
import { ruleRange, type Schedules } from './schedules.ts';
import { QueueLevel } from '../../levels.ts';
import { textOf } from '../job-key.ts';
import { QueueForecast } from '../repair/queue-forecast.ts';
import { NumberRow } from '../number-row.ts';

/** How many schedules advance in one step, so that the node can do other work in between. */
const ADVANCED_AT_ONCE = 500;
/**
 * If the wall clock is set back by less than this, jobs that have run do not run again. A larger step counts
 * as the correction of a wrong clock: otherwise a clock that was a year ahead for a minute would stop all
 * jobs for a year.
 */
const CORRECTION_MS = 3 * 3_600_000;
const MINUTE_MS = 60_000;
/** The retry delays for schedules that need a bad page: during its repair, and after no node could supply it. */
const REPAIR_MS = 1000;
const MISSING_MS = 10_000;
const NONE: readonly Uint8Array[] = [];

/**
 * Computes the times of cron schedules on the leader, and makes the commands that advance them. It goes
 * through all schedules at most once a minute, and in between only through those that are due in that minute.
 * A schedule that needs a bad page is left out, so that the others continue.
 */
export class CronCalendar implements Calendar {
  readonly #schedules: () => Schedules;
  /** The latest time at which all schedules were found in order. */
  #checkedMs = Infinity;

  /** `schedules` returns the current ones, because a restore replaces them. */
  constructor(schedules: () => Schedules) {
    this.#schedules = schedules;
  }

  get isEmpty(): boolean {
    const { jobs } = this.#schedules();
    return jobs.level < QueueLevel.groups || jobs.schedules.count === 0;
  }

  get nextMs(): number {
    return this.#schedules().firstCronMs;
  }

  commandsAt(wallMs: number, clusterMs: number = wallMs): readonly Uint8Array[] {
    const schedules = this.#schedules();
    if (wallMs < schedules.firstCronMs && wallMs > this.#checkedMs - CORRECTION_MS) return NONE;
    const { names, runs, store } = schedules.jobs;
    const commands: Uint8Array[] = [];
    const body = new ByteWriter(256);
    const timesByRule = new Map<string, Times | null>();
    const isFullRound = !(wallMs >= this.#checkedMs && wallMs < schedules.horizonMs);
    const dueSoon = new Set<string>();
    let firstMs = isFullRound ? Infinity : schedules.horizonMs;
    let retryMs = Infinity;
    const onBad: OnBad = ({ page }) => {
      retryMs = Math.min(retryMs, wallMs + (page.missing === null ? REPAIR_MS : MISSING_MS));
    };
    const forecast =
      store.pool.pager?.bad.isEmpty === false
        ? new QueueForecast(schedules.jobs, [clusterMs, clusterMs])
        : null;
    const visit = ([key, entry]: Found): void => {
      body.clear();
      entry.copyValue(body);
      const lastMs = getU64(entry.page, entry.headAt);
      const rule = body.buffer.subarray(...ruleRange(body));
      // Computing the times of all rules is too slow to be done whenever one with seconds is due.
      if (lastMs > wallMs && !isFullRound && !isInterval(rule)) {
        firstMs = Math.min(firstMs, lastMs);
        return;
      }
      const text = rule.toString('latin1');
      if (!timesByRule.has(text)) timesByRule.set(text, timesOf(rule, wallMs));
      const times = timesByRule.get(text) ?? null;
      // Schedules of a dropped queue are removed in steps.
      if (times === null || !names.find(key, 0, 4)) return;
      if (isFullRound && lastMs < wallMs + MINUTE_MS) dueSoon.add(key.toString('latin1'));
      if (lastMs > wallMs && (lastMs <= times.latestMs || times.nextMs === UNPLANNED))
        firstMs = Math.min(firstMs, lastMs);
      else if (lastMs !== times.nextMs) {
        const setMs =
          lastMs === UNPLANNED && runs.map.find(key) ? new NumberRow().open(runs.map).get(Run.setMs) : 0;
        // Its first time may have passed since it was set, for example because the cluster was stopped right then.
        const sinceMs = setMs > 0 ? Math.max(0, clusterMs - setMs) : 0;
        const queue = new ByteWriter(64);
        names.entry.copyValue(queue);
        // Read the command's pages first. A command that a bad page fails would be due again at once, and
        // delay all others.
        forecast?.readAdvance(
          textOf(queue.buffer.subarray(0, queue.position)),
          textOf(body.buffer.subarray(1, 1 + body.buffer[0]!)),
          lastMs,
          lastMs !== UNPLANNED,
        );
        const out = new ByteWriter(128);
        writeArrayHeader(out, 6);
        out.u8(QueueOp.advance);
        writeStrBytes(out, queue.buffer, 0, queue.position);
        writeStrBytes(out, body.buffer, 1, 1 + body.buffer[0]!);
        out.bytes(rule);
        writeUint(out, lastMs);
        writeUint(out, sinceMs === 0 ? times.nextMs : plan(times.rule, wallMs - sinceMs));
        commands.push(out.take());
      }
    };
    for (const found of (isFullRound ? allOf : dueSoonOf)(schedules, onBad)) {
      if (commands.length === ADVANCED_AT_ONCE) break;
      const error = unlessLost(() => visit(found));
      if (error instanceof UnreadablePage) onBad(error);
    }
    // Commands may get lost, so only a round that has found nothing to do is remembered.
    if (commands.length > 0) return commands;
    schedules.firstCronMs = Math.min(firstMs, retryMs);
    if (!isFullRound) return NONE;
    this.#checkedMs = wallMs;
    schedules.horizonMs = Math.min(wallMs + MINUTE_MS, retryMs);
    schedules.dueSoon = dueSoon;
    return NONE;
  }
}

/** The key and the entry of a schedule. Both are valid until the next one. */
type Found = readonly [key: Buffer, entry: KeyedEntry];
type OnBad = (error: UnreadablePage) => void;

function* allOf({ jobs }: Schedules, onBad: OnBad): Generator<Found> {
  for (const cursor of readableEntries(jobs.schedules, onBad))
    yield [cursor.key.buffer.subarray(0, cursor.key.position), cursor.entry];
}

function* dueSoonOf({ jobs: { schedules }, dueSoon }: Schedules, onBad: OnBad): Generator<Found> {
  for (const name of dueSoon) {
    const key = Buffer.from(name, 'latin1');
    const isThere = unlessLost(() => schedules.find(key));
    if (isThere instanceof UnreadablePage) onBad(isThere);
    else if (isThere) yield [key, schedules.entry];
    else dueSoon.delete(name);
  }
}

function isInterval(rule: Uint8Array): boolean {
  return typeof decodeValue(rule) === 'number';
}

interface Times {
  readonly rule: CronRule;
  readonly nextMs: number;
  /** A schedule whose time is later than this was advanced by a wrong clock. */
  readonly latestMs: number;
}

/** Returns null for an interval. */
function timesOf(bytes: Uint8Array, wallMs: number): Times | null {
  const rule = readRule(bytes, 0, bytes.length);
  if (typeof rule !== 'object') return null;
  return { rule, nextMs: plan(rule, wallMs), latestMs: plan(rule, wallMs + CORRECTION_MS) };
}
