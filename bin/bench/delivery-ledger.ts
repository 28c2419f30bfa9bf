import { CordwoodError } from '../../protocol/errors.ts';
import { NumberedValues } from './numbered-values.ts';
import type { VerificationCounts, WorkloadSettings } from './workload.ts';

/** Limits for the values that failed requests may have left in the cluster. */
const MAX_UNRESOLVED_VALUES = 100_000;
const MAX_UNRESOLVED_BYTES = 128 << 20;

/** Checks that every value that was pushed to a stack or queue is delivered exactly once. */
export class DeliveryLedger {
  readonly counts: VerificationCounts = { verified: 0, lost: 0, unexpected: 0, unverifiable: 0 };
  readonly values: NumberedValues;
  /** Pops or takes with an unknown outcome. Each of them can explain one missing value. */
  unknownRemovals = 0;
  /** Every value that may be stored. Values are added when sent, because a delivery can overtake an acknowledgement. */
  readonly #undelivered = new Set<number>();
  /** The subset of `#undelivered` that a correct cluster may or may not have. */
  readonly #uncertain = new Set<number>();
  readonly #capacity: number;

  constructor({ concurrency, valueBytes }: WorkloadSettings) {
    this.values = new NumberedValues(valueBytes);
    this.#capacity = 2 * concurrency + Math.min(MAX_UNRESOLVED_VALUES, MAX_UNRESOLVED_BYTES / valueBytes);
  }

  /** Creates the next value in `values.bytes`, and returns its number. */
  beginPush(): number {
    if (this.#undelivered.size >= this.#capacity)
      throw new CordwoodError(
        'LIMIT',
        'the benchmark stopped because too many values are unaccounted for; check the cluster, or raise --timeout',
      );
    const number = this.values.next();
    this.#undelivered.add(number);
    return number;
  }

  pushFailed(number: number, { outcome }: CordwoodError): void {
    if (outcome === 'unknown') {
      if (this.#undelivered.has(number)) this.#uncertain.add(number);
    } else if (!this.#undelivered.delete(number)) this.counts.unexpected++;
  }

  delivered(value: unknown): void {
    const number = this.values.numberOf(value);
    if (this.#undelivered.delete(number)) this.counts.verified++;
    else this.counts.unexpected++;
    if (this.#uncertain.size > 0) this.#uncertain.delete(number);
  }

  /** Records that a delivered value may still be stored. */
  allowRedelivery(value: unknown): void {
    const number = this.values.numberOf(value);
    this.#undelivered.add(number);
    this.#uncertain.add(number);
  }

  /** Counts the missing values. The stack or queue must have been drained. */
  finish(): void {
    const missing = this.#undelivered.size - this.#uncertain.size;
    this.counts.unverifiable = Math.min(missing, this.unknownRemovals);
    this.counts.lost += missing - this.counts.unverifiable;
  }
}
