import { SingleBar } from 'cli-progress';

const STEP_MS = 200;

/** A line on stderr that shows the progress of a benchmark. Without a terminal, it prints one line per step. */
export class Progress {
  readonly #bar: SingleBar | null;
  #timer: NodeJS.Timeout | null = null;
  #doneS = 0;
  readonly #totalS: number;

  /** `totalS`: the approximate duration of all steps. */
  constructor(totalS: number) {
    this.#totalS = totalS;
    if (!process.stderr.isTTY) {
      this.#bar = null;
      return;
    }
    this.#bar = new SingleBar({
      format: '{bar} {percentage} %  {step}',
      stream: process.stderr,
      barsize: 24,
      hideCursor: true,
      clearOnComplete: true,
    });
    this.#bar.start(totalS, 0, { step: '' });
  }

  /** Begins a step that takes about `seconds`. */
  step(name: string, seconds: number): void {
    const bar = this.#bar;
    if (this.#timer !== null) clearInterval(this.#timer);
    const beganS = this.#doneS;
    this.#doneS += seconds;
    if (bar === null) {
      const percent = Math.min(100, Math.round((100 * beganS) / this.#totalS) || 0);
      this.say(`[${String(percent).padStart(3)} %] ${name}`);
      return;
    }
    const startedMs = performance.now();
    bar.update(beganS, { step: name });
    this.#timer = setInterval(() => {
      bar.update(Math.min(this.#doneS, beganS + (performance.now() - startedMs) / 1000));
    }, STEP_MS);
    this.#timer.unref();
  }

  /** Prints a line above the bar. */
  say(line: string): void {
    if (this.#bar === null) process.stderr.write(`${line}\n`);
    else process.stderr.write(`\r\x1b[K${line}\n`);
  }

  end(): void {
    if (this.#timer !== null) clearInterval(this.#timer);
    this.#bar?.stop();
  }
}
