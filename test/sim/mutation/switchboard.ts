/** What the instrumented core consults at each guard. All mutants share one compiled program, which so stays optimized. */
export const switchboard: { removed: number; seen: Uint8Array; stepsLeft: number } = {
  /** The number of the guard that is left out; −1: none. */
  removed: -1,
  /** For each guard: 1 if it was evaluated, 3 if it also had an effect. */
  seen: new Uint8Array(0),
  /** How many more guards may be evaluated before the run counts as an endless loop. */
  stepsLeft: Infinity,
};

export function guard(number: number, neutral: boolean, value: unknown): unknown {
  if (--switchboard.stepsLeft < 0) throw new Error('it does not end');
  if (number === switchboard.removed) return neutral;
  switchboard.seen[number]! |= Boolean(value) === neutral ? 1 : 3;
  return value;
}
