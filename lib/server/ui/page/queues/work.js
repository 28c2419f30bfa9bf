import { act } from '../actions.js';
import { ask, messageOf, Refused } from '../api.js';
import { h } from '../element.js';
import { count, counted, duration, moment, short, visible } from '../format.js';
import { panels } from '../panels.js';
import { symbolOf } from '../verdict.js';
import { button, buttons, cardTable, cell, faultView, field } from '../widgets.js';
import { askQueue, openFailures, sampleFailures } from './failures.js';
import { Trend } from './trend.js';

/** @import { ScheduleReport } from '../../../../../protocol/client/work-list.ts' */
/** @import { QueueHealth } from '../../../../../protocol/client/work-list.ts' */
/** @import { WorkList } from '../../../../../protocol/client/work-list.ts' */

const EVERY_MS = 2000;
const FIRST_ROWS = 10;
const MORE_ROWS = 50;
const MOST_ROWS = 500;
const SCHEDULES_SHOWN = 3;
/** A row names the most common reason among so many failed jobs, and reads them again at most this often. */
const REASON_SAMPLE = 20;
const REASON_MS = 30_000;
const HEADS = ['Queue', 'Waiting', 'Running', 'Failed', 'Per minute', 'Trend'];

/** @typedef {{ trend: Trend, reason: string | null, failed: number, readMs: number }} Seen */

/** The queues and schedules of the cluster, the troubled ones first. */
export class Work {
  /** @type {WorkList | null} */
  #list = null;
  /** @type {Map<string, Seen>} */
  #seen = new Map();
  #search = '';
  #limit = FIRST_ROWS;
  /**
   * Why the list is not current.
   *
   * @type {string | null}
   */
  #fault = null;
  /** The number of the latest request. Answers to earlier ones are dropped. */
  #request = 0;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #timer;
  #update;

  /** @param {() => void} update called when the view has changed */
  constructor(update) {
    this.#update = update;
  }

  /** Reads the list now, and then regularly while the page is visible. */
  async load() {
    clearTimeout(this.#timer);
    const request = ++this.#request;
    const query = new URLSearchParams({ search: this.#search, limit: String(this.#limit) });
    try {
      const list = document.hidden && this.#list !== null ? null : await ask(`v1/work?${query}`);
      if (request !== this.#request) return;
      if (list !== null) this.#receive(list);
    } catch (error) {
      if (request !== this.#request) return;
      // This user may see only some names.
      if (error instanceof Refused && [401, 403].includes(error.status)) return this.stop();
      this.#fault = `These numbers may be out of date: ${messageOf(error)}`;
    }
    this.#timer = setTimeout(() => void this.load(), EVERY_MS);
    this.#update();
  }

  /** Forgets everything, because the next user may have other queues. */
  stop() {
    clearTimeout(this.#timer);
    this.#request++;
    this.#list = null;
    this.#seen.clear();
    this.#update();
  }

  /** @param {readonly string[]} rights */
  view(rights) {
    const list = this.#list;
    if (list === null || (list.total === 0 && this.#search === '')) return null;
    const { total, troubled, queues, partial, timeMs } = list;
    const oninput = (/** @type {Event} */ { currentTarget }) => {
      this.#search = /** @type {HTMLInputElement} */ (currentTarget).value;
      void this.load();
    };
    const showMore = () => {
      this.#limit = Math.min(MOST_ROWS, this.#limit + MORE_ROWS);
      void this.load();
    };
    const summary = `${partial ? 'more than ' : ''}${counted(total, 'queue')}, ${troubled === 0 ? 'none' : count(troubled)} with problems`;
    return [
      h(
        'div',
        { class: 'title', key: 'title' },
        h('h2', { id: 'work-title' }, 'Queue activity'),
        h('p', null, summary),
        (total > FIRST_ROWS || this.#search !== '') &&
          h('div', { class: 'search' }, field('work-search', 'Find a queue', { type: 'search', oninput })),
      ),
      faultView(this.#fault),
      queues.length > 0 &&
        cardTable(
          'work-title',
          [HEADS.map((text) => h('th', { scope: 'col' }, text)), h('td', null)],
          queues.map((queue) => this.#rowView(queue, rights, timeMs)),
        ),
      total > queues.length &&
        h(
          'p',
          { class: 'more' },
          `${counted(total - queues.length, 'more queue')}. `,
          this.#limit < MOST_ROWS && button('Show more', showMore, { class: 'plain' }),
        ),
    ];
  }

  /** @param {WorkList} list */
  #receive(list) {
    const before = this.#seen;
    this.#list = list;
    this.#fault = null;
    this.#seen = new Map();
    for (const queue of list.queues) {
      const seen = before.get(keyOf(queue)) ?? { trend: new Trend(), reason: null, failed: 0, readMs: 0 };
      this.#seen.set(keyOf(queue), seen);
      seen.trend.add(list.timeMs, queue);
      if (queue.jobs.failed === 0) Object.assign(seen, { reason: null, failed: 0, readMs: 0 });
      else if (queue.jobs.failed !== seen.failed && list.timeMs - seen.readMs > REASON_MS) {
        Object.assign(seen, { failed: queue.jobs.failed, readMs: list.timeMs });
        const show = (/** @type {string | null} */ reason) => {
          seen.reason = reason;
          this.#update();
        };
        // The row does without a reason. Its dialog says why there is none.
        sampleFailures(queue, REASON_SAMPLE).then(
          ([first]) => show(first?.reason ?? null),
          () => show(null),
        );
      }
    }
  }

  /**
   * @param {QueueHealth} queue
   * @param {readonly string[]} rights
   * @param {number} nowMs
   */
  #rowView(queue, rights, nowMs) {
    const { type, name, namespace, jobs, paused, workers = 0, oldestWaitingMs, troubles, schedules } = queue;
    const { trend, reason } = /** @type {Seen} */ (this.#seen.get(keyOf(queue)));
    const mayWrite = rights.includes('write');
    const panel = panels.find(
      ({ path, follow }) => path === type && (namespace === undefined || follow !== undefined),
    );
    const title = h('bdi', null, visible(name));
    const open = () => panel?.open({ name, namespace, ...jobs }, rights);
    const rate = (/** @type {keyof QueueHealth['totals']} */ total) => {
      const value = trend.perMinute(total);
      return value === null ? '–' : short(value);
    };
    const toggle = () =>
      act(async () => {
        await askQueue(queue, paused ? 'resume' : 'pause', { method: 'POST', body: {} });
        return `The queue ${name} was ${paused ? 'resumed' : 'paused'}.`;
      });
    const verb = paused ? 'Resume' : 'Pause';
    const tags = [namespace && `namespace ${namespace}`, paused && jobs.waiting === 0 && 'paused'].filter(
      Boolean,
    );
    return h(
      'tr',
      { key: keyOf(queue) },
      h(
        'th',
        { scope: 'row' },
        panel === undefined
          ? title
          : button(title, open, { class: 'plain', 'aria-label': `Jobs of ${name}` }),
        tags.length > 0 && h('small', null, tags.join(' · ')),
        troubles.map(({ code, text }) =>
          h(
            'p',
            { class: 'trouble' },
            symbolOf(code === 'QUEUE_PAUSED' ? 'info' : 'warning'),
            h(
              'span',
              null,
              text.replace(/: \d+ jobs? waiting.*/, '').replace(/^./, (first) => first.toUpperCase()),
            ),
          ),
        ),
        reason !== null && h('small', { class: 'reason' }, h('bdi', null, reason)),
        schedules.slice(0, SCHEDULES_SHOWN).map((schedule) => scheduleView(schedule, nowMs)),
        schedules.length > SCHEDULES_SHOWN &&
          h('small', null, `and ${counted(schedules.length - SCHEDULES_SHOWN, 'more schedule')}`),
      ),
      cell(
        'Waiting',
        count(jobs.waiting),
        oldestWaitingMs >= 1000 &&
          h('small', null, `oldest ${duration(Math.round(oldestWaitingMs / 1000) * 1000)}`),
        jobs.delayed > 0 && h('small', null, `${count(jobs.delayed)} delayed`),
      ),
      cell('Running', count(jobs.taken), h('small', null, counted(workers, 'worker'))),
      cell(
        'Failed',
        jobs.failed === 0
          ? '0'
          : button(count(jobs.failed), () => openFailures(queue, mayWrite), {
              class: 'plain failed',
              'aria-label': `${count(jobs.failed)} failed in ${name}`,
            }),
      ),
      cell(
        'Per minute',
        `${rate('pushed')} added`,
        h('small', null, `${rate('done')} done`),
        (trend.perMinute('failedTries') ?? 0) > 0 &&
          h('small', { class: 'fault' }, `${rate('failedTries')} failed attempts`),
      ),
      cell('Trend', trend.view()),
      h(
        'td',
        { class: 'change' },
        mayWrite && buttons(button(verb, toggle, { 'aria-label': `${verb} ${name}` })),
      ),
    );
  }
}

/** @param {QueueHealth} queue */
function keyOf({ namespace = '', type, name }) {
  return `${namespace}/${type}/${name}`;
}

/**
 * @param {ScheduleReport} schedule
 * @param {number} nowMs
 */
function scheduleView({ name, rule, nextMs, lastEndedMs, failures }, nowMs) {
  const last =
    lastEndedMs === undefined
      ? 'not run yet'
      : `${failures > 0 ? 'failed' : 'ran'} ${moment(lastEndedMs, nowMs)}`;
  return h(
    'small',
    null,
    h('bdi', null, name),
    ': ',
    h('code', null, rule),
    ` · ${last} · next ${moment(nextMs, nowMs)}`,
  );
}
