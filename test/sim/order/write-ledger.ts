import assert from 'node:assert/strict';

export type WriteOutcome = 'applied' | 'not_applied' | 'unknown';

/** The numbered writes of one client, and what it was told of each. */
export class WriteLedger {
  /** By number. An outcome is unknown until the call ends, because the client may die. */
  readonly outcomes: WriteOutcome[] = [];

  async write(call: (n: number) => Promise<WriteOutcome>): Promise<WriteOutcome> {
    const n = this.outcomes.push('unknown') - 1;
    return (this.outcomes[n] = await call(n));
  }

  /** @param stored the numbers in the order in which they took effect */
  checkOrder(name: string, stored: readonly number[]): void {
    const late = stored.findIndex((n, i) => i > 0 && n <= stored[i - 1]!);
    assert(late < 0, `write ${stored[late]} of ${name} took effect after write ${stored[late - 1]}`);
  }

  checkEffects(name: string, stored: readonly number[]): void {
    const present = new Set(stored);
    assert.equal(present.size, stored.length, `a write of ${name} took effect twice`);
    const wrong = this.outcomes.findIndex((told, n) => told === (present.has(n) ? 'not_applied' : 'applied'));
    assert(wrong < 0, `write ${wrong} of ${name} was wrongly reported as ${this.outcomes[wrong]}`);
  }
}

/** Returns the numbers with which the popped values begin, oldest first. */
export function numbersIn(popped: readonly unknown[]): number[] {
  return popped.map((value) => Number.parseInt(String(value))).reverse();
}
