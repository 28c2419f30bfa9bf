/** @import { OverviewEvent, OverviewFigures, OverviewHistory, OverviewMessage } from '../../overview/overview.ts' */

/** @typedef {keyof OverviewFigures} Figure */

const SECONDS = 900;

/** The last 15 minutes of this node, one value for each second, the latest last. */
export class History {
  /** The second after the last one, in milliseconds since 1970. */
  end = 0;
  /** @type {readonly OverviewEvent[]} */
  marks = [];
  /** @type {Map<string, (number | null)[]>} */
  #figures = new Map();

  get isEmpty() {
    return this.#figures.size === 0;
  }

  /** @param {OverviewHistory} history */
  load({ from, stepMs, figures, marks }) {
    const lists = Object.entries(figures);
    this.end = from + stepMs * (lists[0]?.[1].length ?? 0);
    this.marks = marks;
    this.#figures = new Map(lists.map(([name, list]) => [name, list.slice(-SECONDS)]));
  }

  /** @param {OverviewMessage['newest']} newest */
  add({ time, figures }) {
    // If `load` got no answer, the charts begin here.
    if (this.end === 0) this.end = time;
    // Rounded, because the node converts the time from another clock: it can be a millisecond early.
    const missed = Math.min(SECONDS, Math.round((time - this.end) / 1_000));
    if (missed < 0) return;
    for (const [name, value] of Object.entries(figures)) {
      const list = this.#figures.get(name) ?? [];
      list.push(...Array(missed).fill(null), value);
      this.#figures.set(name, list.slice(-SECONDS));
    }
    this.end = time + 1_000;
  }

  /** @param {readonly OverviewEvent[]} events newest first */
  addMarks(events) {
    const last = this.marks.at(-1)?.time ?? 0;
    const isMark = (/** @type {OverviewEvent} */ { kind }) => MARKS.has(kind);
    const added = events.filter((event) => isMark(event) && event.time > last).reverse();
    this.marks = [...this.marks, ...added].filter(({ time }) => time >= this.end - SECONDS * 1_000);
  }

  /**
   * Returns 15 minutes of a figure, with null for missing values.
   *
   * @param {Figure} name
   * @returns {readonly (number | null)[]}
   */
  of(name) {
    const list = this.#figures.get(name) ?? [];
    return [...Array(SECONDS - list.length).fill(null), ...list];
  }

  /**
   * Returns the position of a time between the left end of the charts, 0, and the right one, 1.
   *
   * @param {number} time
   */
  place(time) {
    return Math.min(1, Math.max(0, 1 - (this.end - time) / (SECONDS * 1_000)));
  }

  /**
   * The time of a value that `of` returns.
   *
   * @param {number} i
   */
  timeOf(i) {
    return this.end - (SECONDS - i) * 1_000;
  }

  /**
   * Returns the current index of the value for `time`. Indexes change with each second.
   *
   * @param {number} time
   */
  secondOf(time) {
    return Math.max(0, SECONDS - Math.round((this.end - time) / 1_000));
  }
}

/** Events that explain a change of the figures, with their letters in the charts. */
export const MARKS = new Map([
  ['leader', { letter: 'L', text: 'leader change' }],
  ['restart', { letter: 'S', text: 'node started' }],
  ['members', { letter: 'M', text: 'membership change' }],
]);

export const LATEST = SECONDS - 1;
