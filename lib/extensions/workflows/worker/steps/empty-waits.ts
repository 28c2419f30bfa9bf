import { parsePlace, placeOf, type StepRecord } from '../../layout.ts';

/** Returns the place of the next wait with the same name. */
export function nextPlace(place: string): string {
  const { round, kind, count, name } = parsePlace(place);
  return placeOf(round, kind, count + 1, name);
}

/**
 * The stored waits that have ended without an event. A loop of reminders leaves one for each turn. If a deployment replaces the
 * loop with one wait, that must pass over them: at the first, it would end without a payment, or miss that of a later turn.
 */
export class EmptyWaits {
  readonly #timedOut = new Set<string>();
  readonly #lost = new Set<string>();
  readonly #passed = new Set<string>();

  constructor(unasked: ReadonlyMap<string, StepRecord>) {
    for (const [place, { state, lost }] of unasked) {
      if (state === 'timedOut') this.#timedOut.add(place);
      if (lost === undefined) continue;
      for (const loser of lost) if (unasked.get(loser)?.order === undefined) this.#lost.add(loser);
    }
  }

  /** Returns whether a wait passes over this place, and notes that. */
  pass(place: string, expectsTimeout: boolean): boolean {
    if (this.#lost.has(place)) return true;
    if (expectsTimeout || !this.#timedOut.has(place)) return false;
    this.#passed.add(place);
    return true;
  }

  /**
   * Whether a wait has passed over this timeout. No other wait may take over such a timeout: a replay would
   * stop at the gap, and miss the event behind it.
   */
  isPassed(place: string): boolean {
    return this.#passed.has(place);
  }
}
