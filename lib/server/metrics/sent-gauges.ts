import type { AbsentValue, GaugeMemory, Labels } from '../../operations/metric-sink.ts';

/** The most absent series that each report looks up. Those that have been absent longest are forgotten. */
const MAX_ABSENT = 10_000;
/**
 * Each correction is sent this many times, because a datagram can be lost and the daemon would then keep a
 * wrong value.
 */
const SENDS_PER_CHANGE = 3;

interface Series {
  readonly name: string;
  readonly labels: Labels;
  value: number;
  sendsLeft: number;
}

/** The labelled gauges that a StatsD daemon has received. It repeats their last values, so those must stay true. */
export class SentGauges implements GaugeMemory {
  #current = new Map<string, Series>();
  #previous = new Map<string, Series>();
  readonly #absent = new Map<string, Series>();
  readonly #lookups = new Map<string, AbsentValue>();

  lookUpAbsent(label: string, valueOf: AbsentValue): void {
    this.#lookups.set(label, valueOf);
  }

  add(name: string, labels: Labels, value: number): void {
    const key = keyOf(name, labels);
    this.#previous.delete(key);
    this.#absent.delete(key);
    this.#current.set(key, { name, labels, value, sendsLeft: 0 });
  }

  /** Ends a report. Returns the series that it lacks, and whose values in the daemon must be corrected. */
  corrections(): Readonly<Series>[] {
    for (const [key, series] of this.#previous) this.#absent.set(key, series);
    this.#previous = this.#current;
    this.#current = new Map();
    const lookups = [...this.#lookups];
    this.#lookups.clear();
    const due: Series[] = [];
    for (const [key, series] of this.#absent) {
      const valueOf = lookups.find(([label]) => label in series.labels)?.[1];
      const value = valueOf === undefined ? 0 : valueOf(series.name, series.labels);
      if (value !== undefined && value !== series.value)
        Object.assign(series, { value, sendsLeft: SENDS_PER_CHANGE });
      if (series.sendsLeft-- > 0) due.push(series);
      if (this.#absent.size > MAX_ABSENT) this.#absent.delete(key);
    }
    return due;
  }
}

function keyOf(name: string, labels: Labels): string {
  return name + JSON.stringify(Object.values(labels));
}
