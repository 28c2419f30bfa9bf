/**
 * Counts what several owners hold of something limited, such as the places for watchers. Any of them may use all of it.
 * Beyond the limit there is a reserve of the same size for those who hold little, so that one app cannot lock the others out.
 */
export class FairShares {
  total = 0;
  readonly #max: number;
  readonly #little: number;
  readonly #held = new Map<string, number>();

  /** @param little what each owner may hold whatever the others do, as long as the reserve lasts */
  constructor(max: number, little: number) {
    this.#max = max;
    this.#little = little;
  }

  heldBy(owner: string): number {
    return this.#held.get(owner) ?? 0;
  }

  hasRoomFor(owner: string): boolean {
    if (this.total < this.#max) return true;
    return this.total < 2 * this.#max && this.heldBy(owner) < this.#little;
  }

  /** A negative amount is given back. */
  add(owner: string, amount: number): void {
    const held = this.heldBy(owner) + amount;
    this.total += amount;
    if (held === 0) this.#held.delete(owner);
    else this.#held.set(owner, held);
  }

  clear(): void {
    this.total = 0;
    this.#held.clear();
  }
}
