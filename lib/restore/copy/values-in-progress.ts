import { unlessLost, UnreadablePage } from '../../bytes/paging/bad-pages.ts';
import { Stacks } from '../../data/stacks/operations.ts';
import { canNameLock, parseTakenName } from '../../data/stacks/worker-names.ts';
import { type CopySource, itemsIn, runOn } from '../../operations/data-copy.ts';
import { counted } from '../../util/text.ts';

/**
 * The values of some chosen stacks that workers have moved to stacks of their own. A copy treats them as waiting values, as it does
 * running jobs.
 */
export class ValuesInProgress {
  readonly #chosen: ReadonlySet<string>;
  /** By the chosen stack from which the values were taken. */
  readonly #counts = new Map<string, number>();

  constructor(chosen: readonly string[] = []) {
    this.#chosen = new Set(chosen);
  }

  /** Returns the chosen stack to which the values of the stack `name` belong, unless `name` is chosen itself. */
  ownerOf(name: string): string | undefined {
    const stack = parseTakenName(name)?.stack;
    return stack !== undefined && this.#chosen.has(stack) && !this.#chosen.has(name) ? stack : undefined;
  }

  count(stack: string): void {
    this.#counts.set(stack, (this.#counts.get(stack) ?? 0) + 1);
  }

  /**
   * Moves the taken values back onto their stacks in the loaded state of a backup. Calls `onGap` if the
   * backup lacks some.
   */
  returnAll(source: CopySource, onGap: (what: string) => void): this {
    // The prefix of a name that is too long for a worker could exceed the limit for names.
    for (const stack of [...this.#chosen].filter(canNameLock)) {
      const taken: { name: string; size: number }[] = [];
      const list = (): void => {
        for (const item of itemsIn(source, Stacks.list, { prefix: `${stack}/taken/` }))
          taken.push(item as (typeof taken)[number]);
      };
      const results = [unlessLost(list)];
      for (const { name, size } of taken.filter((each) => this.ownerOf(each.name) === stack))
        results.push(unlessLost(() => this.#moveBack(source, name, size, stack)));
      if (results.some((result) => result instanceof UnreadablePage))
        onGap(`some values that workers had taken from the stack ${JSON.stringify(stack)}`);
    }
    return this;
  }

  /** Uses pop and push, because the state may predate the `move` operation. */
  #moveBack(source: CopySource, name: string, size: number, stack: string): void {
    for (let left = size; left > 0; left--) {
      runOn(source, Stacks.push, { name: stack, value: runOn(source, Stacks.pop, { name })!['value'] });
      this.count(stack);
    }
  }

  /** Returns a warning for each stack that has such values. */
  describe(): string[] {
    return Array.from(
      this.#counts,
      ([stack, count]) =>
        `the copy of the stack ${JSON.stringify(stack)} has, at its top, ${counted(count, 'value')} ` +
        'that workers had taken and not finished, and may have processed since',
    );
  }
}
