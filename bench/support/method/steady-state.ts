import { median } from '../report/medians.ts';
import { Progress } from '../report/progress.ts';
import { hardware } from '../report/report.ts';
import { mean, trend } from './statistics.ts';

const MIN_WINDOW_S = 5;
const MIN_ROUNDS = 5;
const WARM_UP_WINDOW_S = 2;
const MAX_WARM_UP_S = 60;
/** The warm-up ends when its last third is at most this much faster than the third before it. */
const STILL_RISING = 1.05;
/** A larger change during the measurement causes a warning. */
const MAX_DRIFT = 0.1;

/** The options of every comparison, and their defaults. */
export const METHOD_OPTIONS: Readonly<Record<'secs' | 'rounds' | 'heat', string>> = {
  secs: String(MIN_WINDOW_S),
  rounds: String(MIN_ROUNDS),
  heat: '10',
};

export const METHOD_USAGE: string = `  --secs=${METHOD_OPTIONS.secs}             seconds of a measured window; fewer make the run a smoke test
  --rounds=${METHOD_OPTIONS.rounds}           interleaved rounds; fewer make the run a smoke test
  --heat=${METHOD_OPTIONS.heat}            minimum seconds of warm-up, which lasts until the rate stops rising; 0: none`;

export interface Named {
  readonly name: string;
}

/** One load, and how to measure a window of it. */
export interface Comparison<System extends Named, Sample> {
  readonly load: string;
  readonly systems: readonly System[];
  /** Runs before each measured window, for a system that is slow at first after a pause. */
  resume?(system: System): Promise<unknown>;
  /** Resolves to null if the system does not support the load. */
  measure(system: System, seconds: number): Promise<Sample | null>;
  /** Higher is better: a rate or, if the rate is fixed, the inverse of a latency. */
  speedOf(sample: Sample): number;
  /** The rate in the second half of the window divided by the rate in the first, if the load reports it. */
  driftOf?(sample: Sample): number | undefined;
  /** Called for each measured window, but not for the warm-up. */
  onSample?(sample: Sample, system: System): void;
}

/** The method of all comparisons: a warm-up until the speed stops rising, and then interleaved windows. */
export class SteadyState {
  readonly seconds: number;
  readonly rounds: number;
  readonly #minWarmUpS: number;
  readonly #warmed = new WeakSet<Named>();
  readonly #warnings: string[] = [];

  constructor(args: { number(name: keyof typeof METHOD_OPTIONS, min?: number): number }) {
    this.seconds = args.number('secs', 0.01);
    this.rounds = args.number('rounds', 1);
    this.#minWarmUpS = args.number('heat');
  }

  get isSmokeTest(): boolean {
    return this.seconds < MIN_WINDOW_S || this.rounds < MIN_ROUNDS || this.#minWarmUpS === 0;
  }

  /** Resolves to the samples of each system that supports the load, in the order of the rounds. */
  async compare<System extends Named, Sample>(
    comparison: Comparison<System, Sample>,
  ): Promise<Map<System, Sample[]>> {
    const samples = await this.sample(comparison, 0, this.rounds);
    for (const [system, own] of samples) this.checkDrift(comparison, system.name, own);
    return samples;
  }

  /** Warms the systems up, and measures the rounds from `first` up to but excluding `end`. */
  async sample<System extends Named, Sample>(
    comparison: Comparison<System, Sample>,
    first: number,
    end: number,
  ): Promise<Map<System, Sample[]>> {
    const { load, systems } = comparison;
    const samples = new Map(systems.map((system): [System, Sample[]] => [system, []]));
    const progress = new Progress(systems.length * (this.#minWarmUpS + (end - first) * this.seconds));
    try {
      for (const system of systems) {
        progress.step(`${system.name}, ${load}: warming up`, this.#minWarmUpS);
        await this.#warmUp(comparison, system);
      }
      for (let round = first; round < end; round++)
        // The order alternates, so that no system always inherits the other's unfinished disk writes.
        for (const system of round % 2 === 0 ? systems : systems.toReversed()) {
          progress.step(`${system.name}, ${load}`, this.seconds);
          await comparison.resume?.(system);
          const sample = await comparison.measure(system, this.seconds);
          if (sample === null) continue;
          samples.get(system)!.push(sample);
          comparison.onSample?.(sample, system);
        }
    } finally {
      progress.end();
    }
    return new Map([...samples].filter(([, own]) => own.length > 0));
  }

  /** Records a warning if the speed changed within these windows, or from the first of them to the last. */
  checkDrift<Sample>(
    comparison: Pick<Comparison<never, Sample>, 'load' | 'speedOf' | 'driftOf'>,
    name: string,
    samples: readonly Sample[],
  ): void {
    const warn = (ratio: number, where: string): void => {
      if (!(Math.abs(ratio - 1) > MAX_DRIFT)) return;
      const change = `${ratio > 1 ? 'rose' : 'fell'} by ${Math.round(100 * Math.abs(ratio - 1))} %`;
      this.#warnings.push(`the speed of ${name} (${comparison.load}) ${change} ${where}`);
    };
    const drifts = samples.flatMap((sample) => comparison.driftOf?.(sample) ?? []);
    if (drifts.length > 0) warn(median(drifts), 'within its windows');
    const { estimate, low, high } = trend(samples.map((sample) => comparison.speedOf(sample)));
    if (low > 1 || high < 1) warn(estimate, 'from the first round to the last');
  }

  /** Describes how the figures were measured, and whether they may be published. */
  summary(): string {
    const method = this.isSmokeTest
      ? `SMOKE TEST: do not publish these figures. They need a warm-up, and at least ${MIN_ROUNDS} rounds of ${MIN_WINDOW_S} s.`
      : `Medians and ranges of ${this.rounds} interleaved rounds of ${this.seconds} s, after a warm-up.`;
    const warnings = this.isSmokeTest ? [] : this.#warnings.map((text) => `NOT STEADY: ${text}.`);
    return [method, ...warnings, hardware()].join('\n');
  }

  /** Each load runs code of its own, so it needs a warm-up even in a system that other loads have warmed. */
  async #warmUp<System extends Named, Sample>(
    comparison: Comparison<System, Sample>,
    system: System,
  ): Promise<void> {
    if (this.#minWarmUpS === 0) return;
    const minimumS = this.#warmed.has(system) ? 0 : this.#minWarmUpS;
    const windowS = Math.min(WARM_UP_WINDOW_S, this.seconds);
    const speeds: number[] = [];
    while (speeds.length * windowS < minimumS || isRising(speeds)) {
      if (speeds.length * windowS >= minimumS + MAX_WARM_UP_S) {
        this.#warnings.push(`the speed of ${system.name} (${comparison.load}) still rose after its warm-up`);
        break;
      }
      const sample = await comparison.measure(system, windowS);
      if (sample === null) return;
      speeds.push(comparison.speedOf(sample));
    }
    this.#warmed.add(system);
  }
}

/** The compared spans grow with the warm-up, because a system that has been slow to warm up continues to gain slowly. */
function isRising(speeds: readonly number[]): boolean {
  if (speeds.length < 4) return true;
  const third = Math.ceil(speeds.length / 3);
  return mean(speeds.slice(-third)) > STILL_RISING * mean(speeds.slice(-2 * third, -third));
}
