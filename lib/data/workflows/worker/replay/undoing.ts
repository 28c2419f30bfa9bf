import type { StepKind, StepRecord } from '../../layout.ts';

/**
 * The replay of a cancelled run. Its code gets the results that it had at the cancellation, and stays at the steps that had
 * none. Then the functions that it has given to `onCancel` are called, the last one first.
 */
export class Undoing {
  /** The results from this order on belong to those functions. */
  readonly from: number;
  readonly handlers: (() => unknown)[] = [];
  hasBegun = false;
  /** The steps that the code has come to before. If it was refunding already, a handler finds that refund by its name. */
  readonly passed: Map<string, StepRecord> = new Map();

  constructor(from: number) {
    this.from = from;
  }

  /** Notes a step that the code has come to, and returns whether it must stay there. */
  stops(kind: StepKind, place: string, record: StepRecord | undefined): boolean {
    if (this.hasBegun) return false;
    if (record !== undefined) this.passed.set(place, record);
    return kind !== 'race' && (record?.order ?? Infinity) >= this.from;
  }

  /** Whether the code need not come to this record, or not yet. */
  excuses(place: string, { after = 0 }: StepRecord): boolean {
    return this.passed.has(place) || (!this.hasBegun && after >= this.from);
  }

  async run(): Promise<void> {
    this.hasBegun = true;
    for (let undo; (undo = this.handlers.pop()) !== undefined;) await undo();
  }
}
