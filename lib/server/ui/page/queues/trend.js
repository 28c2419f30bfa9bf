import { h } from '../element.js';
import { count } from '../format.js';

/** @import { QueueHealth } from '../../../../../protocol/client/work-list.ts' */

const KEPT_MS = 300_000;
const RATE_MS = 60_000;
/** The chart covers at least this time, so that its first points do not look like a long trend. */
const SHORTEST_MS = 20_000;

/** What the page has seen of one queue in the last minutes. */
export class Trend {
  /** @type {{ timeMs: number, waiting: number, totals: QueueHealth['totals'] }[]} */
  #samples = [];

  /**
   * @param {number} timeMs
   * @param {QueueHealth} queue
   */
  add(timeMs, { jobs, totals }) {
    const last = this.#samples.at(-1);
    if (last !== undefined && timeMs <= last.timeMs) return;
    // Totals restart when a queue is recreated, and some totals restart with each leader.
    if (last !== undefined && (totals.done < last.totals.done || totals.pushed < last.totals.pushed))
      this.#samples = [];
    this.#samples = this.#samples.filter((sample) => timeMs - sample.timeMs < KEPT_MS);
    this.#samples.push({ timeMs, waiting: jobs.waiting, totals });
  }

  /**
   * Returns how much a total has lately grown in a minute; null before the second sample.
   *
   * @param {keyof QueueHealth['totals']} name
   */
  perMinute(name) {
    const last = this.#samples.at(-1);
    const first = last && this.#samples.find(({ timeMs }) => last.timeMs - timeMs <= RATE_MS);
    if (last === undefined || first === undefined || first === last) return null;
    return Math.max(0, ((last.totals[name] - first.totals[name]) * 60_000) / (last.timeMs - first.timeMs));
  }

  /** A small chart of the waiting jobs. */
  view() {
    const samples = this.#samples;
    const endMs = samples.at(-1)?.timeMs ?? 0;
    const spanMs = Math.max(SHORTEST_MS, endMs - (samples[0]?.timeMs ?? 0));
    const most = Math.max(0, ...samples.map(({ waiting }) => waiting));
    const points = samples.map(({ timeMs, waiting }) => [
      (100 * (1 - (endMs - timeMs) / spanMs)).toFixed(1),
      (23 - (21 * waiting) / (most || 1)).toFixed(1),
    ]);
    const line = `M${points.join('L')}`;
    return h(
      'svg',
      {
        class: 'trend',
        viewBox: '0 0 100 24',
        preserveAspectRatio: 'none',
        role: 'img',
        'aria-label': `Waiting jobs: peak of ${count(most)}`,
      },
      h('path', { class: 'axis', d: 'M0,23.5H100' }),
      points.length > 0 && [
        h('path', { class: 'area', d: `${line}V24H${points[0]?.[0]}Z` }),
        h('path', { class: 'line', d: line }),
      ],
    );
  }
}
