import { AsyncLocalStorage } from 'node:async_hooks';
import type { Step } from './step.ts';

/** A branch calls the `run` of the code around it, so only its context tells whose step that is. */
const current = new AsyncLocalStorage<Branch>();
/** Before Node.js 24, `AsyncLocalStorage` slows down every promise of the process. So it is on only while these use it. */
let users = 0;

/** One branch of a `run.race` that was undecided when this execution reached it. */
export class Branch {
  /** The steps that it has begun, with those of the races within it. */
  readonly steps: Step[] = [];
  /** Their places, and those of the losers of races that had been decided before. */
  readonly places: string[] = [];
  readonly owner: Branches;
  readonly #outer: Branch | undefined;
  /** Once another branch has won: resolves when that is stored. */
  #defeat: Promise<unknown> | undefined;

  constructor(owner: Branches, outer: Branch | undefined) {
    this.owner = owner;
    this.#outer = outer;
  }

  /** Set if this branch has lost, or one around it. */
  get defeat(): Promise<unknown> | undefined {
    return this.#defeat ?? this.#outer?.defeat;
  }

  lose(stored: Promise<unknown>): void {
    this.#defeat = stored;
  }

  add(place: string, step?: Step): void {
    this.places.push(place);
    if (step !== undefined) this.steps.push(step);
    this.#outer?.add(place, step);
  }
}

/** The branches of one execution. */
export class Branches {
  #isUsed = false;

  /** The branch from which the code is calling. A timer or a socket can carry the context of another run here. */
  get current(): Branch | undefined {
    const branch = this.#isUsed ? current.getStore() : undefined;
    return branch?.owner === this ? branch : undefined;
  }

  enter<Result>(branch: Branch, code: () => Result): Result {
    if (!this.#isUsed) users++;
    this.#isUsed = true;
    return current.run(branch, code);
  }

  close(): void {
    if (this.#isUsed && --users === 0) current.disable();
    this.#isUsed = false;
  }
}
