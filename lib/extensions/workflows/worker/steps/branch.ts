import { AsyncLocalStorage } from 'node:async_hooks';
import { parsePlace, type StepKind, type StepRecord } from '../../layout.ts';
import type { Step } from './step.ts';

/** A branch calls the `run` of the code around it, so only its context tells whose step that is. */
const current = new AsyncLocalStorage<Branch | undefined>();

/** How far the losers of a decided race have come. */
export class Past {
  /** By kind and name: their places that have not been asked for, in the order of their counts. */
  readonly #places = new Map<string, Set<string>>();
  readonly #order: number;

  /** `outer`: that of a loser around this race, whose list includes these places. */
  constructor({ lost = [], order }: StepRecord, outer: Past | undefined) {
    this.#order = order!;
    const places = lost.map((place) => ({ place, ...parsePlace(place) })).sort((a, b) => a.count - b.count);
    for (const { place, kind, name } of places) {
      const key = `${kind}/${name}`;
      this.#places.set(key, (this.#places.get(key) ?? new Set<string>()).add(place));
      if (outer !== undefined) outer.#places.get(key)?.delete(place);
    }
  }

  get unasked(): string[] {
    return [...this.#places.values()].flatMap((places) => [...places]);
  }

  take(kind: StepKind, name: string, formerly: string = name): string | undefined {
    const places = this.#places.get(`${kind}/${name}`) ?? this.#places.get(`${kind}/${formerly}`);
    const [place] = places ?? [];
    if (place !== undefined) places!.delete(place);
    return place;
  }

  /** Whether the code had received this result when the race was decided. */
  hasGot(record: StepRecord | undefined): boolean {
    return (record?.order ?? Infinity) <= this.#order;
  }
}

/** One branch of a `run.race`. In a replay, the winner needs none. */
export class Branch {
  /** The steps that it has begun, with those of the races within it. */
  readonly steps: Step[] = [];
  /** Their places, and those of the losers of races that had been decided before. */
  readonly places: string[] = [];
  readonly owner: Branches;
  /** Set if it has lost in an earlier execution. */
  readonly past: Past | undefined;
  readonly #outer: Branch | undefined;
  /** Set once another branch has won. Resolves when the winner is stored. */
  #defeat: Promise<unknown> | undefined;

  constructor(owner: Branches, outer: Branch | undefined, past?: Past) {
    this.past = past;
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
    this.#isUsed = true;
    return current.run(branch, code);
  }

  /** Calls code that belongs to no branch, from a turn that a branch may have caused. */
  outside<Result>(code: () => Result): Result {
    return this.#isUsed ? current.run(undefined, code) : code();
  }

  close(): void {
    this.#isUsed = false;
  }
}
