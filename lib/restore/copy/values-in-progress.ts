import { unlessLost } from '../../bytes/paging/bad-pages.ts';
import { Stacks } from '../../data/stacks/operations.ts';
import { canNameLock, parseTakenName } from '../../data/stacks/worker-names.ts';
import { type CopySource, itemsIn } from '../../operations/data-copy.ts';
import { counted } from '../../util/text.ts';

/** Counts the values that a selection of stacks leaves out, because workers have moved them to stacks of their own. */
export class ValuesInProgress {
  readonly #chosen: ReadonlySet<string>;
  /** By the chosen stack from which the values were taken. */
  readonly #counts = new Map<string, number>();

  constructor(chosen: readonly string[] = []) {
    this.#chosen = new Set(chosen);
  }

  /** Counts the values of the stack `name`, if they belong to a chosen stack and are not chosen themselves. */
  add(name: string, size: number): void {
    const stack = parseTakenName(name)?.stack;
    if (stack !== undefined && size > 0 && this.#chosen.has(stack) && !this.#chosen.has(name))
      this.#counts.set(stack, (this.#counts.get(stack) ?? 0) + size);
  }

  /** Counts those of a backup. */
  addAll(source: CopySource): this {
    // The prefix of a name that is too long for a worker could exceed the limit for names.
    for (const stack of [...this.#chosen].filter(canNameLock))
      unlessLost(() => {
        for (const { name, size } of itemsIn(source, Stacks.list, { prefix: `${stack}/taken/` }))
          if (parseTakenName(name as string)?.stack === stack) this.add(name as string, size as number);
      });
    return this;
  }

  /** Returns one line for each stack that has such values. `remedy` completes "To include values in progress, …". */
  describe(remedy: string): string[] {
    return Array.from(
      this.#counts,
      ([stack, count]) =>
        `${counted(count, 'value')} that workers had taken from the stack ${JSON.stringify(stack)} and not finished, ` +
        `in ${JSON.stringify(`${stack}/taken/…`)}. To include values in progress, ${remedy}`,
    );
  }
}
