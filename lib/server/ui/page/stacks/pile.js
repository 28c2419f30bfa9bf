import { ask, messageOf, Refused } from '../api.js';
import { h } from '../element.js';
import { count, counted, time } from '../format.js';
import { PILE_VALUES, TopReader } from './top-reader.js';

/** @import { LogReport } from '../../../../../protocol/client/log-report.ts' */
/** @import { Top } from './top-reader.js' */

/**
 * What the node that serves the page knows about the log.
 *
 * @typedef {object} Progress
 * @property {number} commitIndex
 * @property {number | null} leader
 */

const REFRESH_MS = 500;
const MAX_SEARCHED_ENTRIES = 100;
const MAX_RETRY_MS = 30_000;

/** The picture of a stack: its size and its top values. Each read wakes an idle cluster, so it reads only after the log has advanced. */
export class Pile {
  #name = '';
  #reader = new TopReader('');
  /** @type {Top | null} */
  #top = null;
  /**
   * The commit index before the latest successful read; null if a read is due anyway.
   *
   * @type {number | null}
   */
  #readIndex = null;
  /** When the picture was last known to be current. */
  #currentMs = 0;
  /** When the read of `#top` began. */
  #askedMs = 0;
  /**
   * Why the cluster cannot be read.
   *
   * @type {string | null}
   */
  #outage = null;
  /**
   * Why the latest read failed.
   *
   * @type {string | null}
   */
  #fault = null;
  #failures = 0;
  /** The commit index up to which the entries have been searched for the name. */
  #searchedIndex = 0;
  #startedMs = -Infinity;
  /**
   * The reader whose request is pending or scheduled.
   *
   * @type {TopReader | null}
   */
  #busy = null;
  #mayReadLog;
  #update;

  /**
   * @param {boolean} mayReadLog
   * @param {() => void} update called when the view has changed
   */
  constructor(mayReadLog, update) {
    this.#mayReadLog = mayReadLog;
    this.#update = update;
  }

  /** Null if the stack does not exist, and undefined if it has not been read. */
  get size() {
    return this.#top?.size;
  }

  /**
   * Whether a read that began after `sinceMs` has found another size.
   *
   * @param {string} name
   * @param {number} size
   * @param {number} sinceMs
   */
  contradicts(name, size, sinceMs) {
    return (
      name === this.#name && this.#top !== null && this.#askedMs >= sinceMs && (this.#top.size ?? 0) !== size
    );
  }

  /** Causes a read at the next call of `follow`. */
  invalidate() {
    this.#readIndex = null;
    this.#reader.expectChange();
  }

  /**
   * Refreshes the picture if it may have changed.
   *
   * @param {string} name
   * @param {Progress | null} progress null if the node is not responding
   */
  follow(name, progress) {
    if (name !== this.#name) {
      this.#name = name;
      this.#reader = new TopReader(name);
      this.#top = this.#fault = this.#readIndex = null;
      this.#failures = 0;
    }
    if (progress === null) this.#outage = 'This node is not responding.';
    else if (progress.leader === null) this.#outage = 'This node cannot reach a leader with a majority.';
    else {
      if (this.#outage !== null) this.#failures = 0;
      this.#outage = null;
      if (progress.commitIndex !== this.#readIndex || this.#reader.canCatchUp)
        void this.#refresh(progress.commitIndex);
      else if (this.#fault === null) this.#currentMs = Date.now();
    }
    this.#update();
  }

  /** @param {boolean} [isFrozen] whether the user has stopped the calls of `follow` */
  view(isFrozen = false) {
    const problem = isFrozen ? 'The view is frozen.' : (this.#outage ?? this.#fault);
    const top = this.#top;
    const isOld = top !== null && problem !== null;
    const size = top?.size ?? 0;
    const note = top && noteOf(top);
    let caption = problem === null && this.#name !== '' ? 'Loading …' : '';
    if (top !== null) caption = top.size === null ? 'No such stack yet' : counted(size, 'value');
    return h(
      'figure',
      { class: isOld ? 'pile old' : 'pile', 'aria-label': 'Top of the stack' },
      h('ol', null, top !== null && rowsView(top)),
      h(
        'figcaption',
        null,
        h('b', null, caption),
        size > PILE_VALUES &&
          top?.previews !== null &&
          h('span', null, `${count(size - PILE_VALUES)} more below`),
      ),
      note !== null && h('p', { class: 'small' }, note),
      problem !== null &&
        h(
          'p',
          { class: 'small' },
          isOld && h('b', null, `Old picture, from ${time(this.#currentMs)}. `),
          problem,
        ),
    );
  }

  /**
   * Whether the entries since the previous search mention the stack. That reveals a change that leaves the size equal.
   *
   * @param {number} commitIndex
   */
  async #searchLog(commitIndex) {
    const limit = Math.min(commitIndex - this.#searchedIndex, MAX_SEARCHED_ENTRIES);
    if (!this.#mayReadLog || limit <= 0) return false;
    /** @type {LogReport | null} */
    const log = await ask(`v1/admin/log?from=${commitIndex - limit + 1}&limit=${limit}`).catch(() => null);
    return (
      log?.state === 'up' && log.entries.some(({ lines }) => lines.some((line) => mentions(line, this.#name)))
    );
  }

  /** @param {number} index */
  async #refresh(index) {
    const reader = this.#reader;
    if (this.#name === '' || this.#busy === reader) return;
    const pauseMs = REFRESH_MS * 2 ** (this.#failures + Number(reader.hasLargeValues));
    const waitMs = this.#startedMs + Math.min(pauseMs, MAX_RETRY_MS) - performance.now();
    // A later call is early enough for a longer wait.
    if (waitMs > REFRESH_MS / 2) return;
    this.#busy = reader;
    this.#startedMs = performance.now() + Math.max(0, waitMs);
    if (waitMs > 0) await new Promise((resolve) => setTimeout(resolve, waitMs + 1));
    this.#readIndex = index;
    try {
      if (reader.hasLargeValues && (await this.#searchLog(index))) reader.expectChange();
      this.#searchedIndex = index;
      const askedMs = Date.now();
      const top = await reader.read();
      if (reader !== this.#reader) return;
      this.#top = top;
      this.#askedMs = askedMs;
      this.#currentMs = Date.now();
      this.#fault = null;
      this.#failures = 0;
    } catch (error) {
      if (reader !== this.#reader) return;
      const isDenied = error instanceof Refused && error.status === 403;
      this.#fault = isDenied ? 'You do not have permission to read this stack.' : messageOf(error);
      this.#failures++;
      if (isDenied) this.#top = null;
      else this.#readIndex = null;
    } finally {
      if (this.#busy === reader) this.#busy = null;
    }
    this.#update();
  }
}

/**
 * Whether a line of the log has the name as an argument. The lines are abridged, so this can only make a refresh come sooner.
 *
 * @param {string} line
 * @param {string} name
 */
function mentions(line, name) {
  return `${line} `.includes(` ${name} `) || line.includes(JSON.stringify(name));
}

/** @param {Top} top */
function rowsView({ size, previews }) {
  if (size === null || previews === null) return null;
  // The key counts from the bottom, so that a value keeps its element while others are pushed.
  return Array.from({ length: Math.min(size, PILE_VALUES) }, (_, depth) => {
    const preview = previews[depth];
    return h(
      'li',
      { key: size - depth },
      preview === undefined ? h('i', null, 'not loaded') : h('code', { title: preview }, preview),
    );
  });
}

/**
 * Explains values that are missing or may be out of date.
 *
 * @param {Top} top
 */
function noteOf({ size, previews, previewsMs }) {
  if (previews === null) return 'You do not have permission to list its values.';
  if (previewsMs !== undefined && previews.length > 0)
    return `Large values are read less often. Last read at ${time(previewsMs)}.`;
  return previews.length < Math.min(size ?? 0, PILE_VALUES) ? 'Large values are loaded only in part.' : null;
}
