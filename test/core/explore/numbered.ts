/** Keeps one object for each distinct key, and numbers those objects, so that a state can be a row of numbers. */
export class Numbered<T> {
  readonly all: T[] = [];
  readonly #byKey = new Map<string, T>();

  get(key: string, create: (number: number) => T): T {
    let found = this.#byKey.get(key);
    if (found === undefined) {
      found = create(this.all.length);
      this.all.push(found);
      this.#byKey.set(key, found);
    }
    return found;
  }
}
