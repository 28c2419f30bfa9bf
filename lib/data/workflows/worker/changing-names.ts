import { parsePlace } from '../layout.ts';

/** What a time, a random number or a random id looks like. */
const VARYING = /[\da-f]{8}-[\da-f-]{27}|\d\d:\d\d:[\d.]+|(?=[a-f]*\d)[\da-f]{8,}/g;

/** Finds steps whose name has the time or a random number in it, so that each replay carries them out again. */
export class ChangingNames {
  /** The names of the new steps, by what is left of them without such parts. */
  readonly #names = new Map<string, string>();

  noteNew(name: string): void {
    const shape = name.replace(VARYING, '#');
    if (shape !== name) this.#names.set(shape, name);
  }

  /** Returns a new step that differs only in such parts from a stored one which the code has not asked for, and that one. */
  find(
    unasked: Iterable<string>,
    hasLostRace: (place: string) => boolean,
  ): [now: string, before: string] | undefined {
    if (this.#names.size === 0) return undefined;
    for (const place of unasked) {
      const before = parsePlace(place).name;
      const now = this.#names.get(before.replace(VARYING, '#'));
      if (now !== undefined && now !== before && !hasLostRace(place)) return [now, before];
    }
    return undefined;
  }
}
