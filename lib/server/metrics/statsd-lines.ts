import { createHash } from 'node:crypto';
import type { LatencyCounts } from '../../node/1-sensors/health/latency.ts';
import type { Labels, MetricSink, Values } from '../../operations/metric-sink.ts';
import { SentGauges } from './sent-gauges.ts';

/**
 * The size that fits into one Ethernet packet with its headers: a larger datagram is lost if one of its fragments is.
 */
const MAX_DATAGRAM_BYTES = 1_432;
const PERCENTILES = [50, 99] as const;
/** The labels whose values users choose. */
const NAME_LABELS = new Set(['namespace', 'stack', 'queue', 'schedule', 'workflow', 'identity']);
/** A dot would begin a new level of the name, and some daemons refuse or replace other characters. */
const NOT_IN_NAMES = /[^A-Za-z0-9_-]+/g;
/** These end a tag or a line, or begin the list of tags. */
const NOT_IN_TAGS = /[,|#\s\p{Cc}]+/gu;
/** Every daemon keeps these in a tag. The original one drops or replaces all others. */
const KEPT_IN_TAGS = /^[\w.-]+$/;
const HASH_DIGITS = 12;

export interface LineFormat {
  readonly prefix: string;
  /** Tags for every line, if labels are written as tags; null if they become parts of the name. */
  readonly tags: Labels | null;
}

/** Values at the last flush, by name and labels. */
export class StatsdTotals {
  readonly counters: Map<string, number> = new Map();
  readonly histograms: Map<string, LatencyCounts> = new Map();
  readonly gauges: SentGauges = new SentGauges();
}

const MAX_COUNTERS = 20_000;

/**
 * Writes the metrics of one interval as lines for StatsD. A StatsD daemon adds up what it receives, so a counter is
 * sent as the difference from the last flush.
 */
export class StatsdLines implements MetricSink {
  readonly #format: LineFormat;
  readonly #totals: StatsdTotals;
  readonly #lines: string[] = [];
  /** Most names of stacks and queues occur in several lines. */
  readonly #hashedNames = new Map<string, string>();
  readonly memory: SentGauges;
  /** Names of the lines that are too long for a datagram. */
  readonly tooLong: string[] = [];

  constructor(format: LineFormat, totals: StatsdTotals) {
    this.#format = format;
    this.#totals = totals;
    this.memory = totals.gauges;
    // Daemons repeat the last gauges of a node that has died, so only this counter shows that it has.
    this.#add('up', {}, 1, 'c');
  }

  gauge(name: string, _help: string, value: Values): void {
    for (const [labels, each] of valuesOf(value)) {
      this.#add(shortName(name), labels, each, 'g');
      if (typeof value !== 'number') this.memory.add(name, labels, each);
    }
  }

  counter(name: string, _help: string, value: Values): void {
    for (const [labels, each] of valuesOf(value)) {
      const key = `${name} ${Object.values(labels).join(' ')}`;
      const grown = growth(each, this.#totals.counters.get(key));
      // Keeps the map in least-recently-used order, so that the counters of deleted queues are evicted.
      const { counters } = this.#totals;
      counters.delete(key);
      counters.set(key, each);
      if (counters.size > MAX_COUNTERS) counters.delete(counters.keys().next().value!);
      if (grown > 0) this.#add(shortName(name), labels, grown, 'c');
    }
  }

  /** Adds `NAME.count` and the percentiles of the interval. `_seconds` is removed from `name`. */
  histogram(name: string, _help: string, now: LatencyCounts): void {
    const before = this.#totals.histograms.get(name);
    this.#totals.histograms.set(name, now);
    const count = growth(now.count, before?.count);
    if (count === 0) return;
    const counts = now.counts.map((each, i) => growth(each, before?.counts[i]));
    const short = shortName(name).replace(/_seconds$/, '');
    this.#add(`${short}.count`, {}, count, 'c');
    for (const percent of PERCENTILES)
      this.#add(`${short}.p${percent}_ms`, {}, percentile(percent, counts, now.boundsMs), 'g');
  }

  /** Ends the report. Returns its lines, as many as fit in each datagram. */
  datagrams(): string[] {
    for (const { name, labels, value } of this.memory.corrections())
      this.#add(shortName(name), labels, value, 'g');
    const datagrams: string[] = [];
    let room = 0;
    for (const line of this.#lines) {
      const bytes = Buffer.byteLength(line);
      if (bytes < room) {
        datagrams[datagrams.length - 1] += `\n${line}`;
        room -= 1 + bytes;
      } else {
        datagrams.push(line);
        room = MAX_DATAGRAM_BYTES - bytes;
      }
    }
    return datagrams;
  }

  #add(name: string, labels: Labels, value: number, type: 'c' | 'g'): void {
    if (!Number.isFinite(value)) return;
    const { prefix, tags } = this.#format;
    const entries = Object.entries({ ...tags, ...labels });
    const parts = tags === null ? entries.map(([key, text]) => this.#escaped(key, String(text))) : [];
    const all =
      tags === null ? [] : entries.map(([key, text]) => `${key}:${this.#escaped(key, String(text))}`);
    const full = [prefix, name, ...parts].join('.');
    const lineOf = (number: number): string =>
      `${full}:${decimal(number)}|${type}${all.length === 0 ? '' : `|#${all.join(',')}`}`;
    // StatsD treats a gauge with a sign as a difference from the last value, so that is set to 0 in the same datagram.
    const line = value < 0 ? `${lineOf(0)}\n${lineOf(value)}` : lineOf(value);
    if (Buffer.byteLength(line) <= MAX_DATAGRAM_BYTES) this.#lines.push(line);
    else this.tooLong.push(full.slice(0, 100));
  }

  /** A name that loses characters, here or in the daemon, gets a hash, so that it stays apart from other names. */
  #escaped(label: string, text: string): string {
    const allowed = text.replaceAll(this.#format.tags === null ? NOT_IN_NAMES : NOT_IN_TAGS, '_') || '_';
    if ((allowed === text && KEPT_IN_TAGS.test(text)) || !NAME_LABELS.has(label)) return allowed;
    let hashed = this.#hashedNames.get(text);
    if (hashed === undefined) {
      hashed = `${allowed}-${createHash('sha256').update(text).digest('hex').slice(0, HASH_DIGITS)}`;
      this.#hashedNames.set(text, hashed);
    }
    return hashed;
  }
}

function valuesOf(value: Values): readonly (readonly [Labels, number])[] {
  return typeof value === 'number' ? [[{}, value]] : value;
}

/** Returns the name without `cordwood_`, because the prefix takes its place. */
function shortName(name: string): string {
  return name.replace(/^cordwood_/, '');
}

/** Returns by how much a counter has grown. If it is smaller than before, it has started again at 0. */
function growth(now: number, before = 0): number {
  return now < before ? now : now - before;
}

/** Writes a number without an exponent. */
function decimal(value: number): string {
  return Number.isInteger(value) ? BigInt(value).toString() : value.toFixed(6).replace(/\.?0+$/, '');
}

/** Returns the percentile in milliseconds. The durations of a class are assumed to be spread evenly over it. */
function percentile(percent: number, counts: readonly number[], boundsMs: readonly number[]): number {
  const wanted = (counts.reduce((sum, each) => sum + each, 0) * percent) / 100;
  let below = 0;
  for (const [i, count] of counts.entries()) {
    const upper = boundsMs[i];
    if (upper === undefined) break;
    if (count > 0 && below + count >= wanted) {
      const lower = boundsMs[i - 1] ?? 0;
      return lower + ((upper - lower) * (wanted - below)) / count;
    }
    below += count;
  }
  return boundsMs.at(-1)!;
}
