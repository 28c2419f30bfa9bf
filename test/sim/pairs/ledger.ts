import assert from 'node:assert/strict';
import type { Outcome, Program } from './program.ts';

/** What was put into the cluster, what its senders were told, and what came out. */
export class Ledger {
  readonly #sent = new Map<string, Outcome<unknown>['outcome']>();
  readonly #received = new Map<string, number>();
  /** Calls that may have taken something which their caller never got. */
  #takesInDoubt = 0;
  readonly #excuses: (() => boolean)[] = [];

  /** Sends a new item once, and notes the outcome. Until there is one it is unknown, because the program may die. `refusal`: see `Program.attempt`. */
  async send<T>(program: Program, call: (item: string) => Promise<T>, refusal?: string): Promise<Outcome<T>> {
    const item = program.unique();
    this.#sent.set(item, 'unknown');
    const result = await program.attempt(() => call(item), refusal);
    this.#sent.set(item, result.outcome);
    return result;
  }

  /** Makes a call that removes an item permanently, if there is one. */
  async take(program: Program, call: () => Promise<string | undefined>): Promise<string | undefined> {
    this.#takesInDoubt++;
    const result = await program.attempt(call);
    if (result.outcome !== 'unknown') this.#takesInDoubt--;
    const item = result.outcome === 'applied' ? result.value : undefined;
    if (item !== undefined) this.receive(program, item);
    return item;
  }

  /** Allows one more item to be lost if `isExcused` at the end. */
  excuseLossIf(isExcused: () => boolean): void {
    this.#excuses.push(isExcused);
  }

  /** Notes that an item has come out. Unless it `mayRepeat`, a second time fails the run. */
  receive(program: Program, item: string, mayRepeat = false): void {
    const times = (this.#received.get(item) ?? 0) + 1;
    this.#received.set(item, times);
    program.trace(`receives ${item}`);
    if (!this.#sent.has(item)) program.fail(new Error(`${item} was never sent`));
    if (times > 1 && !mayRepeat) program.fail(new Error(`${item} was delivered twice`));
    program.progress();
  }

  /** The items that have come out. */
  get received(): string[] {
    return [...this.#received.keys()];
  }

  /** The items that were acknowledged and have not come out. */
  get missing(): string[] {
    return this.#withOutcome('applied').filter((item) => !this.#received.has(item));
  }

  /** Call it when everything has come out. */
  check(): void {
    const { missing } = this;
    const excused = this.#takesInDoubt + this.#excuses.filter((isExcused) => isExcused()).length;
    assert(missing.length <= excused, `acknowledged and lost: ${missing.join(', ')}`);
    this.checkRefusals();
  }

  /** Nothing may come out that was reported as not applied. */
  checkRefusals(): void {
    const ghosts = this.#withOutcome('not_applied').filter((item) => this.#received.has(item));
    assert(ghosts.length === 0, `reported as not applied, and yet there: ${ghosts.join(', ')}`);
  }

  #withOutcome(wanted: string): string[] {
    return [...this.#sent].filter(([, outcome]) => outcome === wanted).map(([item]) => item);
  }
}
