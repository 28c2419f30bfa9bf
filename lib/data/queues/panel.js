import { asText, ask } from '../../server/ui/page/api.js';
import { closeView, openDialog } from '../../server/ui/page/dialog.js';
import { h } from '../../server/ui/page/element.js';
import { count, counted, duration, moment } from '../../server/ui/page/format.js';
import { valueOf, valueView } from '../../server/ui/page/names/names.js';
import { removeButton } from '../../server/ui/page/names/remove.js';
import { button, buttons } from '../../server/ui/page/widgets.js';

/** @import { Kind, Named } from '../../server/ui/page/names/names.js' */

/** @typedef {'waiting' | 'delayed' | 'taken' | 'failed'} State */
/** @typedef {Named & { readonly [state in State]: number }} Queue */
/** @typedef {Readonly<Record<string, number | undefined>>} Settings */
/** @typedef {Named & Readonly<Record<'waiting' | 'taken' | 'started' | 'maxTaken' | 'perMinute', number>>} Group */
/**
 * @typedef {object} Job
 * @property {number} id
 * @property {State} state
 * @property {number} tries
 * @property {number} priority
 * @property {unknown} progress
 * @property {number} [pushedMs]
 * @property {number} [untilMs]
 * @property {number} [failedMs]
 * @property {string} [key]
 * @property {string} [group]
 * @property {string} [reason]
 * @property {string} [stack]
 */

/** @type {Kind<Queue>} */
export const panel = { title: 'Queues', path: 'queues', facts, open: openQueue };

/** @type {readonly (readonly [state: State, text: string, title: string])[]} */
const STATES = [
  ['waiting', 'Waiting for a worker', 'Waiting jobs'],
  ['delayed', 'Waiting for their time', 'Delayed jobs'],
  ['taken', 'Being worked on', 'Taken jobs'],
  ['failed', 'Failed permanently', 'Failed jobs'],
];
const PAGE = 20;
const MAX_PROGRESS_SHOWN = 80;

/** @param {Queue} queue */
function facts(queue) {
  const some = STATES.filter(([state]) => queue[state] > 0);
  return some.length === 0 ? 'empty' : some.map(([state]) => `${count(queue[state])} ${state}`).join(', ');
}

/**
 * Shows the number of jobs in each state, the jobs of one state, and the groups.
 *
 * @param {Queue} queue
 * @param {readonly string[]} rights
 * @param {(queue: Queue | null) => void} onNews
 */
function openQueue({ name, failed }, rights, onNews) {
  const path = `v1/queues/${encodeURIComponent(name)}`;
  const mayWrite = rights.includes('write');
  /** @type {(Queue & { readonly settings: Settings }) | null} */
  let queue = null;
  /** @type {State} */
  let shown = failed > 0 ? 'failed' : 'waiting';
  /** @type {{ readonly jobs: readonly Job[], readonly next: number | null }} */
  let page = { jobs: [], next: null };
  /** @type {{ readonly groups: readonly Group[], readonly next: string | null }} */
  let groups = { groups: [], next: null };
  /** @type {number | undefined} when the oldest waiting job was pushed */
  let oldestMs;
  /** @type {{ readonly id: number, readonly value: string } | null} */
  let chosen = null;
  /** The job that the next click removes. */
  let doomed = 0;

  const moreJobs = async () => {
    const { jobs, next } = await ask(`${path}/jobs?state=${shown}&limit=${PAGE}&after=${page.next}`);
    page = { jobs: [...page.jobs, ...jobs], next };
  };
  const moreGroups = async () => {
    const more = await ask(`${path}/groups?limit=${PAGE}&after=${encodeURIComponent(groups.next ?? '')}`);
    groups = { groups: [...groups.groups, ...more.groups], next: more.next };
  };
  const load = async (state = shown) => {
    const parts = ['', `/jobs?state=${state}&limit=${PAGE}`, `/groups?limit=${PAGE}`, '/jobs?limit=1'];
    const answers = await Promise.all(parts.map((part) => ask(path + part)));
    [queue, page, groups] = answers;
    oldestMs = answers[3].jobs[0]?.pushedMs;
    shown = state;
    onNews(queue);
  };
  const show = async (/** @type {number} */ id) => {
    chosen = { id, value: valueIn(await ask(`${path}/jobs/${id}`, { read: asText })) };
  };
  const change = async (/** @type {string} */ part, /** @type {string} */ method, body = {}) => {
    await ask(path + part, method === 'POST' ? { method, body } : { method });
    await load();
  };
  const action = (/** @type {string} */ text, /** @type {() => Promise<void>} */ run, props = {}) => {
    const onclick = () => {
      doomed = 0;
      return attempt(run);
    };
    return button(text, onclick, props);
  };

  /** A job cannot be brought back, so this takes two clicks. */
  const removal = (/** @type {Job} */ { id, state }) => {
    const verb = state === 'taken' ? 'Cancel' : 'Discard';
    if (doomed !== id)
      return action(verb, async () => void (doomed = id), { 'aria-label': `${verb} job ${id}` });
    const remove = () =>
      state === 'taken' ? change('/cancel', 'POST', { id }) : change(`/jobs/${id}`, 'DELETE');
    return action(`${verb} job ${id} permanently`, remove, { class: 'danger' });
  };

  const jobView = (/** @type {Job} */ job) => {
    const { id, reason, stack } = job;
    return h(
      'li',
      { key: id },
      h(
        'div',
        null,
        h('p', null, h('strong', null, `Job ${id}`), reason !== undefined && [': ', h('bdi', null, reason)]),
        h(
          'small',
          null,
          factsOf(job, Date.now()).map((fact, i) => [i > 0 && ' · ', h('bdi', null, fact)]),
        ),
      ),
      buttons(
        // The button stays, so that a double click does not hit the next one.
        chosen?.id === id
          ? action('Hide', async () => void (chosen = null), { 'aria-label': `Hide job ${id}` })
          : action('Show', () => show(id), { 'aria-label': `Show job ${id}` }),
        mayWrite &&
          job.state === 'failed' &&
          action('Retry', () => change('/failed/retry', 'POST', { id }), { 'aria-label': `Retry job ${id}` }),
        mayWrite && removal(job),
      ),
      chosen?.id === id && [
        valueView(chosen.value),
        stack !== undefined && h('pre', { tabindex: '0', 'aria-label': 'Stack' }, stack.replace(/^ +/gm, '')),
      ],
    );
  };

  const stateView = (/** @type {(typeof STATES)[number]} */ [state, text]) =>
    h(
      'li',
      { key: state },
      action(text, () => load(state), { class: 'plain', 'aria-pressed': String(state === shown) }),
      state === 'waiting' &&
        oldestMs !== undefined &&
        h('small', null, `oldest pushed ${ago(oldestMs, Date.now())}`),
      h('span', null, count(queue?.[state] ?? 0)),
    );

  const confirmation = { expected: name, label: 'Type the name of the queue to continue' };
  const attempt = openDialog(name, () => [
    queue !== null && [
      h('ul', { class: 'names states', 'aria-label': 'Jobs' }, STATES.map(stateView)),
      h('p', { class: 'small' }, settingsText(queue.settings)),
    ],
    page.jobs.length > 0 && [
      h('h3', { id: 'jobs' }, STATES.find(([state]) => state === shown)?.[2]),
      h('ul', { class: 'names jobs', 'aria-labelledby': 'jobs' }, page.jobs.map(jobView)),
      buttons(
        page.next !== null && action(`Next ${PAGE}`, moreJobs),
        mayWrite &&
          shown === 'failed' && [
            action('Retry all that failed', () => change('/failed/retry', 'POST')),
            removeButton('Discard all that failed …', {
              ...confirmation,
              title: `Discard the failed jobs of ${name}`,
              warning: 'Nothing brings them back.',
              action: 'Discard them',
              path: `${path}/failed`,
              done: 'The failed jobs are gone.',
              onDone: () => onNews(queue && { ...queue, failed: 0 }),
            }),
          ],
      ),
    ],
    groups.groups.length > 0 && [
      h('h3', { id: 'groups' }, 'Groups'),
      h('ul', { class: 'names', 'aria-labelledby': 'groups' }, groups.groups.map(groupView)),
      groups.next !== null && action(`Next ${PAGE} groups`, moreGroups),
    ],
    closeView(
      mayWrite &&
        removeButton('Drop this queue …', {
          ...confirmation,
          title: `Drop ${name}`,
          warning: 'All its jobs and schedules are lost, and nothing brings them back.',
          action: 'Drop it with all jobs',
          path,
          done: 'The queue is gone.',
          onDone: () => onNews(null),
        }),
      action('Look again', load),
    ),
  ]);
  void attempt(load);
}

/**
 * @param {number} ms since 1970
 * @param {number} now
 */
function ago(ms, now) {
  return now - ms < 1000 ? 'just now' : `${duration(Math.round((now - ms) / 1000) * 1000)} ago`;
}

/**
 * @param {Job} job
 * @param {number} now
 */
function factsOf({ state, tries, pushedMs, untilMs, failedMs, group, priority, key, progress }, now) {
  const triesText = tries === 1 ? '1 attempt' : `${tries} attempts`;
  return [
    failedMs !== undefined && `failed ${ago(failedMs, now)} after ${triesText}`,
    state === 'delayed' && untilMs !== undefined && `due ${moment(untilMs, now)}`,
    state === 'taken' ? `attempt ${tries}` : failedMs === undefined && tries > 0 && `${triesText} so far`,
    pushedMs !== undefined && `pushed ${ago(pushedMs, now)}`,
    group !== undefined && `group ${group}`,
    priority !== 0 && `priority ${priority}`,
    key !== undefined && `key ${key}`,
    progress !== null && `progress ${JSON.stringify(progress).slice(0, MAX_PROGRESS_SHOWN)}`,
  ].filter((fact) => fact !== false);
}

/** @param {Settings} settings */
function settingsText({
  leaseMs = 0,
  maxTries = 0,
  timeLimitMs,
  maxTaken,
  perMinute,
  groupMaxTaken,
  groupPerMinute,
}) {
  const limits = (/** @type {number | undefined} */ atATime, /** @type {number | undefined} */ rate) =>
    [atATime && `${count(atATime)} at a time`, rate && `${count(rate)} a minute`]
      .filter(Boolean)
      .join(' and ');
  const forAll = limits(maxTaken, perMinute);
  const forGroups = limits(groupMaxTaken, groupPerMinute);
  return [
    `A lease lasts ${duration(leaseMs)}.`,
    `A job is tried ${counted(maxTries, 'time')}${timeLimitMs ? `, for at most ${duration(timeLimitMs)} each` : ''}.`,
    forAll && `At most ${forAll}.`,
    forGroups && `Each group: at most ${forGroups}.`,
  ].join(' ');
}

/**
 * Says which limit holds a group's jobs back, if one does.
 *
 * @param {Group} group
 */
function groupView({ name, waiting, taken, started, maxTaken, perMinute }) {
  const limit =
    (maxTaken > 0 && taken >= maxTaken && `${count(maxTaken)} at a time`) ||
    (perMinute > 0 && started >= perMinute && `${count(perMinute)} a minute`);
  const held = waiting > 0 && limit ? `, at its limit of ${limit}` : '';
  return h(
    'li',
    { key: name },
    h('bdi', null, name),
    h('span', null, `${count(waiting)} waiting, ${count(taken)} taken${held}`),
  );
}

/**
 * Returns the value of a job as JSON text. Its progress comes before it, and may have a field of the same name.
 *
 * @param {string} answer
 */
function valueIn(answer) {
  let depth = 0;
  let start = 0;
  for (const { 0: token, index } of answer.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*":?|[[\]{}]/g)) {
    if (token === '{' || token === '[') depth++;
    else if (token === '}' || token === ']') depth--;
    else if (depth === 1 && token === '"value":') start = index;
    else if (depth === 1 && token === '"result":') return valueOf(answer.slice(start, index), ',');
  }
  return '';
}
