import { shortLivedArray } from '../../transactions/client/short-lived.ts';

/** What a transaction has done to one map so far. */
export class OwnChanges {
  /** Undefined for a key that was deleted. */
  #byKey: Map<string, Uint8Array | undefined> | null = null;
  /** Keys and values in turn, until they are first looked up: most transactions never read what they have written. */
  readonly #unindexed: (string | Uint8Array | undefined)[] = shortLivedArray();
  /** The same keys in order. It is made for the first list. */
  #sorted: string[] | null = null;
  #cleared: string[] | null = null;

  get #values(): Map<string, Uint8Array | undefined> {
    if (this.#byKey !== null) return this.#byKey;
    const pairs = this.#unindexed;
    this.#byKey = new Map();
    for (let i = 0; i < pairs.length; i += 2)
      this.#byKey.set(pairs[i] as string, pairs[i + 1] as Uint8Array | undefined);
    return this.#byKey;
  }

  /** Whether the stored entry of a key no longer counts. */
  hides(key: string): boolean {
    if (this.#byKey === null && this.#unindexed.length === 0) return false;
    return this.#values.has(key) || this.#cleared?.some((prefix) => key.startsWith(prefix)) === true;
  }

  get(key: string): Uint8Array | undefined {
    return this.#values.get(key);
  }

  set(key: string, value: Uint8Array | undefined): void {
    if (this.#byKey === null) {
      this.#unindexed.push(key, value);
      return;
    }
    if (this.#sorted !== null && !this.#values.has(key)) this.#sorted.splice(this.#countBelow(key), 0, key);
    this.#values.set(key, value);
  }

  clear(prefix: string): void {
    for (const key of this.#values.keys()) if (key.startsWith(prefix)) this.#values.set(key, undefined);
    (this.#cleared ??= []).push(prefix);
  }

  /** Returns the first changed key that is `from` or follows it. */
  firstFrom(from: string): string | undefined {
    const at = this.#countBelow(from);
    return this.#sorted![at];
  }

  /** Returns the last changed key that precedes `before`; without it, the last that begins with `prefix` or precedes that. */
  lastBefore(before: string | undefined, prefix: string): string | undefined {
    const end = this.#count((key) => key.startsWith(prefix) || byBytes(key, prefix) < 0);
    return this.#sorted![Math.min(end, before === undefined ? end : this.#countBelow(before)) - 1];
  }

  #countBelow(bound: string): number {
    return this.#count((key) => byBytes(key, bound) < 0);
  }

  /** `isLow` must hold for the first keys, and then for none. */
  #count(isLow: (key: string) => boolean): number {
    const sorted = (this.#sorted ??= [...this.#values.keys()].sort(byBytes));
    let low = 0;
    for (let high = sorted.length; low < high;) {
      const middle = (low + high) >>> 1;
      if (isLow(sorted[middle]!)) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

/** Compares as UTF-8 does. `<` compares UTF-16, which sorts emoji before U+FFFF. */
export function byBytes(a: string, b: string): number {
  for (let i = 0; i < a.length && i < b.length; i++)
    if (a.charCodeAt(i) !== b.charCodeAt(i)) return a.codePointAt(i)! - b.codePointAt(i)!;
  return a.length - b.length;
}
