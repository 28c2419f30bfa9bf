import { parsePlace, type StepRecord } from '../../layout.ts';

/** What a time, a random number or a random id looks like. */
const VARYING = /[\da-f]{8}-[\da-f-]{27}|\d\d:\d\d:[\d.]+|(?=[a-f]*\d)[\da-f]{8,}/g;

export interface AwaitedEvents {
  readonly names: readonly string[];
  readonly formerly: string | undefined;
  readonly hasTimeout: boolean;
  /** Whether the code names the option, if only as undefined. It is then prepared for a wait without an event. */
  readonly expectsTimeout: boolean;
}

/**
 * Finds new steps that are stored ones under another name. A wait then takes over what the old one has got, because its event
 * will not come again. A name with the time or a random number in it makes each replay carry the step out again.
 */
export class ChangingNames {
  readonly #unasked: ReadonlyMap<string, StepRecord>;
  readonly #isSpent: (place: string) => boolean;
  /** The names of the new steps, by what is left of them without such parts. */
  readonly #names = new Map<string, string>();
  /** The places of the waits that have ended, and that the code had not asked for when it began a new one. */
  #endedWaits: string[] | undefined;
  /** A new wait, and one of those that has received its event. */
  #twin: { readonly name: string; readonly place: string } | undefined;
  /** A wait that has replaced a `waitFor` although the code does not say so. */
  #guess: { readonly name: string; readonly before: string } | undefined;

  constructor(unasked: ReadonlyMap<string, StepRecord>, isSpent: (place: string) => boolean) {
    this.#unasked = unasked;
    this.#isSpent = isSpent;
  }

  /**
   * For a wait, returns the place of the one that it replaces. A renamed wait looks like one that was added before the old one,
   * or that followed a removed one, and these must not pass with the approval of another. So unless the code names it, only a
   * `waitFor` is replaced, which has no name of its own, and only if it was open at this point of the code.
   *
   * @param order that of the last result that the code has got
   */
  noteNew(name: string, order: number, events: AwaitedEvents | undefined): string | undefined {
    const shape = name.replace(VARYING, '#');
    if (shape !== name) this.#names.set(shape, name);
    if (events === undefined) return undefined;
    const unasked = this.#unasked;
    this.#endedWaits = (this.#endedWaits ?? [...unasked.keys()]).filter((place) => {
      const record = unasked.get(place);
      return record?.events !== undefined && record.order !== undefined && !this.#isSpent(place);
    });
    const isAwaited = (event: string): boolean => events.names.includes(event);
    const fitting = this.#endedWaits
      .map((place) => ({ ...unasked.get(place)!, place, name: parsePlace(place).name }))
      .filter((old) =>
        old.event === undefined ? events.hasTimeout && old.events!.some(isAwaited) : isAwaited(old.event),
      )
      .sort((a, b) => a.order! - b.order!);
    const named = fitting.find((old) => old.name === events.formerly);
    if (named !== undefined) return named.place;
    const open = fitting.filter((old) => (old.after ?? 0) <= order && order < old.order!);
    // During a rollout, old code takes back what new code has taken over.
    const own = open.find((old) => old.formerly === name);
    if (own !== undefined) return own.place;
    const replaced = open.find((old) => old.events!.length === 1 && old.events![0] === old.name);
    if (replaced !== undefined && replaced.name !== name) this.#guess ??= { name, before: replaced.name };
    const twin = fitting.find(({ event }) => event !== undefined);
    if (replaced === undefined && twin !== undefined) this.#twin ??= { name, place: twin.place };
    return replaced?.place;
  }

  /** Returns a finished step or child that had begun by the result with this order, and that the code has not asked for. */
  skipped(order: number): string | undefined {
    for (const [place, { state, after = Infinity }] of this.#unasked) {
      if (state !== 'done' || after > order || this.#isSpent(place)) continue;
      const { kind, name } = parsePlace(place);
      if (kind === 'step' || kind === 'child') return name;
    }
    return undefined;
  }

  /** At the end of an execution: returns what is to be reported, and about which steps. */
  *doubts(): Generator<[step: string, message: string]> {
    const shown = JSON.stringify;
    const [guess, twin] = [this.#guess, this.#twin];
    if (guess !== undefined)
      yield [
        guess.name,
        `the new wait ${shown(guess.name)} has taken over the result that ` +
          `waitFor(${shown(guess.before)}) received at this point in the code. If the new wait replaces ` +
          `the old one, give it the option formerly: ${shown(guess.before)}. Otherwise, check this run`,
      ];
    if (twin !== undefined && this.#unasked.has(twin.place))
      yield [
        twin.name,
        `the new wait ${shown(twin.name)} needs a further event ` +
          `${shown(this.#unasked.get(twin.place)!.event)}, because the wait ` +
          `${shown(parsePlace(twin.place).name)} has received the last one. If the new wait is meant to ` +
          'replace the old one, give it the option formerly',
      ];
    if (this.#names.size === 0) return;
    for (const place of this.#unasked.keys()) {
      const before = parsePlace(place).name;
      const now = this.#names.get(before.replace(VARYING, '#'));
      if (now === undefined || now === before || this.#isSpent(place)) continue;
      yield [
        now,
        `the step ${shown(now)} seems to have been named ${shown(before)} in an earlier replay. A name with the ` +
          'time or a random number in it makes a step run again in each replay: use a deterministic name',
      ];
      return;
    }
  }
}
