import { asText, ask } from '../api.js';
import { closeView, openDialog, updateDialog } from '../dialog.js';
import { h } from '../element.js';
import { count, counted, duration, moment } from '../format.js';
import { messageOf, valueOf, valueView } from './names.js';
import { removeButton } from './remove.js';

/** @import { Kind, Named } from './names.js' */

/** @typedef {'waiting' | 'delayed' | 'taken' | 'failed'} State */
/** @typedef {Named & { readonly [state in State]: number }} Queue */
/** @typedef {{ readonly id: number, readonly tries: number, readonly failedMs: number, readonly reason: string }} Failed */

/** @type {Kind<Queue>} */
export const queues = { title: 'Queues', path: 'queues', facts, open: openQueue };

/** @type {readonly (readonly [state: State, text: string])[]} */
const STATES = [
  ['waiting', 'Wait for a worker'],
  ['delayed', 'Wait for their time'],
  ['taken', 'Are being worked on'],
  ['failed', 'Have failed for good'],
];
const PAGE = 20;

/** @param {Queue} queue */
function facts(queue) {
  const some = STATES.filter(([state]) => queue[state] > 0);
  return some.length === 0 ? 'empty' : some.map(([state]) => `${count(queue[state])} ${state}`).join(', ');
}

/**
 * Shows the number of jobs in each state, and the failed ones.
 *
 * @param {Queue} queue
 * @param {readonly string[]} rights
 * @param {(queue: Queue | null) => void} onNews
 */
function openQueue({ name }, rights, onNews) {
  const path = `v1/queues/${encodeURIComponent(name)}`;
  /** @type {(Queue & { readonly settings: { readonly leaseMs: number, readonly maxTries: number } }) | null} */
  let queue = null;
  /** @type {readonly Failed[]} */
  let jobs = [];
  /** @type {number | null} */
  let next = null;
  /** @type {{ readonly id: number, readonly value: string } | null} */
  let chosen = null;
  /** @type {string | null} */
  let fault = null;

  /**
   * Runs an action, and shows its result.
   *
   * @param {() => Promise<void>} action
   */
  const attempt = async (action) => {
    fault = null;
    await action().catch((error) => {
      fault = messageOf(error);
    });
    updateDialog();
  };
  const list = async (/** @type {number | null} */ after) => {
    const from = after === null ? '' : `&after=${after}`;
    const page = await ask(`${path}/failed?limit=${PAGE}${from}`);
    jobs = after === null ? page.jobs : [...jobs, ...page.jobs];
    next = page.next;
  };
  const load = async () => {
    const found = await ask(path);
    await list(null);
    queue = found;
    onNews(found);
  };
  const show = async (/** @type {number} */ id) => {
    const query = `limit=1${id === 1 ? '' : `&after=${id - 1}`}`;
    const answer = await ask(`${path}/failed?${query}`, { read: asText });
    chosen = { id, value: valueOf(answer, '}],"next":') };
  };
  const retry = async (/** @type {{ id?: number }} */ body) => {
    await ask(`${path}/failed/retry`, { method: 'POST', body });
    await load();
  };
  const button = (/** @type {string} */ text, /** @type {() => Promise<void>} */ action) =>
    h('button', { type: 'button', onclick: () => void attempt(action) }, text);
  const mayWrite = rights.includes('write');

  const jobView = (/** @type {Failed} */ { id, tries, failedMs, reason }) =>
    h(
      'li',
      { key: id },
      h(
        'div',
        null,
        h('p', null, h('strong', null, `Job ${id}: `), h('bdi', null, reason)),
        h(
          'small',
          null,
          `${moment(failedMs, Date.now())}, after ${tries === 1 ? '1 try' : `${tries} tries`}`,
        ),
        chosen?.id === id && valueView(chosen.value),
      ),
      h(
        'div',
        { class: 'buttons' },
        chosen?.id !== id && button(`Show job ${id}`, () => show(id)),
        mayWrite && button(`Retry job ${id}`, () => retry({ id })),
      ),
    );

  openDialog(name, () => [
    fault !== null && h('p', { class: 'fault', role: 'alert' }, fault),
    queue !== null && [
      h(
        'ul',
        { class: 'names', 'aria-label': 'Jobs' },
        STATES.map(([state, text]) =>
          h('li', { key: state }, text, h('span', null, count(queue?.[state] ?? 0))),
        ),
      ),
      h(
        'p',
        { class: 'small' },
        `A worker has a job for ${duration(queue.settings.leaseMs)}. `,
        `A job is tried ${counted(queue.settings.maxTries, 'time')}.`,
      ),
    ],
    jobs.length > 0 && [
      h('h3', { id: 'failed' }, 'Failed jobs'),
      h('ul', { class: 'names failed', 'aria-labelledby': 'failed' }, jobs.map(jobView)),
      next !== null && button(`Next ${PAGE}`, () => list(next)),
      mayWrite && button('Retry all that failed', () => retry({})),
    ],
    closeView(
      mayWrite &&
        removeButton('Drop this queue …', {
          title: `Drop ${name}`,
          warning: 'All its jobs and schedules are lost, and nothing brings them back.',
          expected: name,
          label: 'Type the name of the queue to continue',
          action: 'Drop it with all jobs',
          path,
          done: 'The queue is gone.',
          onDone: () => onNews(null),
        }),
      button('Look again', load),
    ),
  ]);
  void attempt(load);
}
