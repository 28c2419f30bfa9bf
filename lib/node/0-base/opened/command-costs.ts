import { frameEnd } from '../../../../protocol/client/write-frame.ts';
import type { CommandTimer } from '../../../machine/sessions/batch-runner.ts';
import type { Runtime } from '../../../util/runtime.ts';
import { COMMAND_KINDS, commandKind } from './command-kind.ts';

/** The commands of one entry should not take longer, because an entry is applied without interruption. */
const ENTRY_MS = 8;
/** Reading the clock costs a noticeable share of a cheap command, so usually only the first commands of an entry are timed. */
const TIMED_COMMANDS = 16;
/** An average covers approximately this many recent commands. */
const WINDOW = 64;
/** An execution counts for at most this multiple of the average, unless the previous one was slow too. */
const OUTLIER_FACTOR = 16;
/** An average is used once it rests on this much execution time. The first executions mostly measure V8's compiler. */
const EVIDENCE_MS = 10;
/** A kind of command that has not reached `EVIDENCE_MS` after this many executions is cheap. */
const EVIDENCE_COMMANDS = 16;

/** The moving average of execution times, without isolated outliers such as a garbage collection or a wait for a core. */
class AverageCost {
  #count = 0;
  #totalMs = 0;
  #meanMs = 0;
  #previousMs = 0;

  get isEmpty(): boolean {
    return this.#count === 0;
  }

  get isKnown(): boolean {
    return this.#totalMs >= EVIDENCE_MS || this.#count >= EVIDENCE_COMMANDS;
  }

  get ms(): number {
    return this.#totalMs >= EVIDENCE_MS ? this.#meanMs : 0;
  }

  add(tookMs: number): void {
    const sampleMs = Math.min(tookMs, Math.max(this.#previousMs, OUTLIER_FACTOR * this.#meanMs));
    this.#previousMs = tookMs;
    this.#count = Math.min(this.#count + 1, WINDOW);
    this.#totalMs += sampleMs;
    this.#meanMs += (sampleMs - this.#meanMs) / this.#count;
  }
}

/**
 * Learns how long each kind of command takes, so that a leader can limit the execution time of an entry. Followers
 * measure too, and are therefore prepared when they are elected. Ticks are excluded: smaller entries would only cause
 * more of them.
 */
export class CommandCosts implements CommandTimer {
  readonly #runtime: Pick<Runtime, 'now'>;
  readonly #byKind: (AverageCost | undefined)[] = Array.from({ length: COMMAND_KINDS });
  /** The estimate for kinds about which too little is known. */
  readonly #overall = new AverageCost();
  /** Whether the last entry with more than `TIMED_COMMANDS` commands was slow, or there has been none. */
  #timesAll = true;
  #entryStartMs = 0;
  #commandStartMs = 0;

  constructor(runtime: Pick<Runtime, 'now'>) {
    this.#runtime = runtime;
  }

  beginBatch(): number {
    this.#entryStartMs = this.#commandStartMs = this.#runtime.now();
    return this.#timesAll ? Infinity : TIMED_COMMANDS;
  }

  executed(bytes: Uint8Array, start: number, end: number): void {
    const nowMs = this.#runtime.now();
    const tookMs = nowMs - this.#commandStartMs;
    this.#commandStartMs = nowMs;
    (this.#byKind[commandKind(bytes, start, end)] ??= new AverageCost()).add(tookMs);
    this.#overall.add(tookMs);
  }

  endBatch(frames: number): void {
    if (frames > TIMED_COMMANDS) this.#timesAll = this.#runtime.now() - this.#entryStartMs > ENTRY_MS / 2;
  }

  /** Returns the end of the first frames in `bytes[start, end)` that fit into one entry. The first frame always fits. */
  entryEnd(bytes: Uint8Array, start: number, end: number): number {
    // The commands of the built-in data types are never timed.
    if (this.#overall.isEmpty) return end;
    let totalMs = 0;
    for (let at = start, next: number; at < end; at = next) {
      next = frameEnd(bytes, at);
      const cost = this.#byKind[commandKind(bytes, at, next)];
      totalMs += (cost?.isKnown === true ? cost : this.#overall).ms;
      if (totalMs > ENTRY_MS && at > start) return at;
    }
    return end;
  }
}
