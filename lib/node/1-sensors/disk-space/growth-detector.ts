/** After this time, commands get another chance while there is a reserve: the program around the node may have grown. */
const RETRY_MS = 10_000;
/**
 * Beyond this many kinds, commands are classified only by type and size. Otherwise endless new kinds could
 * each add a little data.
 */
const MAX_KINDS = 16;
const MAX_NAME_BYTES = 32;

/** Tells the size of the data: `measure` cheaply and perhaps with garbage, `collect` without. */
interface Gauge {
  measure(): { readonly dataBytes: number };
  collect(nowMs: number): { readonly dataBytes: number };
  mayCollect(nowMs: number): boolean;
}

/**
 * Finds out which commands add data, for a machine that has no `makesRoom`. If a full node refused all of them, nobody could
 * ever empty it. So each kind of command runs until the data has been seen to grow with it.
 */
export class GrowthDetector {
  readonly #gauge: Gauge;
  readonly #growthBytes: number;
  readonly #kinds = new Set<string>();
  /** The data's size when it was last known, and how many bytes of each kind have been admitted since. */
  #baseBytes: number;
  readonly #admitted = new Map<string, number>();
  /** Kinds that made the data grow when they ran alone; and those that are held back to see whether it grows without them. */
  readonly #growing = new Set<string>();
  readonly #suspects = new Set<string>();
  /** Kinds with which the data has shrunk. They also run while it cannot be measured. */
  readonly #shrinking = new Set<string>();
  #isUnmeasured = false;
  #observedIndex = -1;
  #judgedMs: number;

  /** From `growthBytes` on, commands count as adding data. */
  constructor(gauge: Gauge, growthBytes: number, nowMs: number) {
    this.#growthBytes = growthBytes;
    this.#gauge = gauge;
    this.#baseBytes = gauge.collect(nowMs).dataBytes;
    this.#judgedMs = nowMs;
  }

  /** Looks at what the commands up to the entry `appliedIndex` have done. */
  observe(appliedIndex: number, hasReserve: boolean, nowMs: number): void {
    if (nowMs - this.#judgedMs >= RETRY_MS) {
      this.#judgedMs = nowMs;
      this.#suspects.clear();
      if (hasReserve) this.#growing.clear();
    }
    if (this.#admitted.size === 0 || (appliedIndex === this.#observedIndex && !this.#isUnmeasured)) return;
    this.#observedIndex = appliedIndex;
    const mayHaveGrown = this.#gauge.measure().dataBytes >= this.#baseBytes + this.#growthBytes;
    this.#isUnmeasured = mayHaveGrown && !this.#gauge.mayCollect(nowMs);
    if (!mayHaveGrown || this.#isUnmeasured) return;
    const { dataBytes } = this.#gauge.collect(nowMs);
    if (dataBytes >= this.#baseBytes + this.#growthBytes) this.#blame(nowMs);
    else if (dataBytes < this.#baseBytes) for (const kind of this.#admitted.keys()) this.#shrinking.add(kind);
    else return;
    this.#baseBytes = dataBytes;
    this.#admitted.clear();
  }

  admits(bytes: Uint8Array, start: number, end: number): boolean {
    const kind = this.#kindOf(bytes, start, end);
    if (this.#growing.has(kind) || this.#suspects.has(kind)) return false;
    if (this.#isUnmeasured && this.#admitted.has(kind) && !this.#shrinking.has(kind)) return false;
    this.#admitted.set(kind, (this.#admitted.get(kind) ?? 0) + end - start);
    return true;
  }

  #blame(nowMs: number): void {
    const [largest] = [...this.#admitted].reduce((a, b) => (b[1] > a[1] ? b : a));
    this.#judgedMs = nowMs;
    this.#shrinking.delete(largest);
    if (this.#admitted.size > 1) this.#suspects.add(largest);
    else {
      this.#growing.add(largest);
      this.#suspects.clear();
    }
  }

  #kindOf(bytes: Uint8Array, start: number, end: number): string {
    const name = nameOf(bytes, start, end);
    if (name !== null && this.#kinds.size < MAX_KINDS) this.#kinds.add(name);
    if (name !== null && this.#kinds.has(name)) return name;
    const tag = bytes[start]!;
    return `${tag < 0xc0 ? tag & 0xe0 : tag} ${Math.clz32(end - start) >>> 2}`;
  }
}

/**
 * Returns how a command begins, if that may be its name: `'clear'`, `0`, `['remove', …]`, `[7, …]` or `{ op: 'remove', … }`.
 * Of an object whose first value is no short text, it is the first key: `{ remove: 5 }`.
 */
function nameOf(bytes: Uint8Array, start: number, end: number): string | null {
  const tag = bytes[start]!;
  const isMap = (tag & 0xf0) === 0x80;
  const from = isMap || (tag & 0xf0) === 0x90 ? start + 1 : start;
  const textEnd = (at: number): number => ((bytes[at]! & 0xe0) === 0xa0 ? at + 1 + (bytes[at]! & 0x1f) : at);
  let to = bytes[from]! < 0x80 ? from + 1 : textEnd(from);
  if (isMap && to < end) to = textEnd(to);
  // Commands of a machine that does not use msgpack, and scalars such as null.
  if (to === from && end - start <= 2) to = end;
  if (to === from || to > end || to - from > MAX_NAME_BYTES) return null;
  return `${from > start ? '[' : ':'}${String.fromCharCode(...bytes.subarray(from, to))}`;
}
