import { Refused } from '../../server/ui/page/api.js';
import { whenDialogCloses } from '../../server/ui/page/dialog.js';
import { h } from '../../server/ui/page/element.js';
import { count, counted, indented, moment } from '../../server/ui/page/format.js';
import { openPage, pageLink } from '../../server/ui/page/page.js';
import { diagnose } from '../../server/ui/page/queues/diagnosis.js';
import { askQueue, openFailures } from '../../server/ui/page/queues/failures.js';
import { button, buttons, field, form } from '../../server/ui/page/widgets.js';

/** @import { Content } from '../../server/ui/page/element.js' */
/** @import { Kind, Named } from '../../server/ui/page/names/names.js' */
/** @import { Place } from '../../server/ui/page/queues/failures.js' */
/** @import { JobPage, JobRow, ShownJob } from './shown-jobs.ts' */

/** @type {Kind<Named & { readonly namespace?: string | undefined }>} */
export const panel = {
  title: 'BullMQ',
  path: 'bullmq',
  isListed: false,
  facts: () => '',
  open: ({ name, namespace }, rights) => openQueue(placeOf(name, namespace), rights.includes('write')),
  follow: (name, query, rights) => {
    const [queue, id] = [placeOf(name, query.get('namespace') ?? undefined), query.get('job')];
    if (id) openJob(queue, id, rights.includes('write'));
    else openQueue(queue, rights.includes('write'));
  },
};

/** A queue opens on the first of these that has jobs. */
const STATES = Object.entries({
  failed: 'Failed',
  wait: 'Waiting',
  prioritized: 'Prioritized',
  delayed: 'Delayed',
  active: 'Active',
  'waiting-children': 'Waiting for children',
  completed: 'Completed',
});
const PAGE = 20;

/**
 * @param {string} name
 * @param {string | undefined} namespace
 * @returns {Place}
 */
function placeOf(name, namespace) {
  return { type: 'bullmq', name, ...(namespace !== undefined && { namespace }) };
}

/**
 * @param {Place} queue
 * @param {boolean} mayWrite
 */
function openQueue(queue, mayWrite) {
  /** @type {JobPage | null} */
  let page = null;
  let shown = 'failed';
  /** @type {Content} */
  let diagnosis = null;
  const load = async (state = shown, /** @type {readonly JobRow[]} */ before = []) => {
    /** @type {JobPage} */
    const { counts, jobs } = await askQueue(
      queue,
      `jobs?state=${state}&start=${before.length}&limit=${PAGE}`,
    );
    if (before.length === 0) diagnosis = await diagnose(queue, counts['failed'] ?? 0);
    page = { counts, jobs: [...before, ...jobs] };
    shown = state;
  };
  const countOf = (/** @type {string} */ state) => page?.counts[state] ?? 0;
  const stateView = (/** @type {[string, string]} */ [state, text]) =>
    h(
      'li',
      { key: state },
      button(text, () => attempt(() => load(state)), {
        class: 'plain',
        'aria-pressed': String(state === shown),
      }),
      h('span', null, count(countOf(state))),
    );
  const rowView = (/** @type {JobRow} */ job) =>
    h(
      'li',
      null,
      h(
        'div',
        null,
        h(
          'p',
          null,
          h(
            'a',
            { href: pageLink('bullmq', queue, { job: job.id }) },
            h('strong', null, 'Job ', h('bdi', null, job.id)),
          ),
          job.reason !== undefined && [': ', h('bdi', null, job.reason)],
        ),
        h('small', null, h('bdi', null, factsOf(job))),
      ),
    );
  const byReason = () => {
    openFailures(queue, mayWrite);
    whenDialogCloses(() => attempt(load));
  };
  const attempt = openPage(
    { title: queue.name, link: pageLink('bullmq', queue) },
    () =>
      page !== null && [
        diagnosis,
        h('ul', { class: 'names states', 'aria-label': 'States' }, STATES.map(stateView)),
        form(
          { role: 'search', class: 'search', key: 'search' },
          (data) => data.get('job') !== '' && openJob(queue, String(data.get('job')), mayWrite),
          field('job-search', 'Job ID', { name: 'job' }),
          h('button', null, 'Find'),
        ),
        h('ul', { class: 'names jobs', 'aria-label': 'Jobs' }, page.jobs.map(rowView)),
        buttons(
          page.jobs.length < countOf(shown) &&
            button(`Next ${PAGE}`, () => attempt(() => load(shown, page?.jobs))),
          countOf('failed') > 0 && button('Group by reason', byReason),
          button('Refresh', () => attempt(load)),
        ),
      ],
  );
  void attempt(async () => {
    await load();
    const [first = shown] = STATES.find(([state]) => countOf(state) > 0) ?? [];
    if (first !== shown) await load(first);
  });
}

/**
 * @param {Place} queue
 * @param {string} id
 * @param {boolean} mayWrite
 */
function openJob(queue, id, mayWrite) {
  const path = `jobs/${encodeURIComponent(id)}`;
  /** @type {ShownJob | null | undefined} null if there is none */
  let job;
  let isDoomed = false;
  const load = async () => {
    isDoomed = false;
    job = await askQueue(queue, path).catch((error) => {
      if (error instanceof Refused && error.code === 'NOT_FOUND') return null;
      throw error;
    });
  };
  const change = (/** @type {string} */ part, /** @type {object} */ options) => () =>
    attempt(() => askQueue(queue, part, options).then(load));
  const parent = { title: queue.name, link: pageLink('bullmq', queue) };
  const attempt = openPage(
    { title: `Job ${id}`, link: pageLink('bullmq', queue, { job: id }), parent },
    () => [
      job === null &&
        h(
          'p',
          { role: 'status' },
          'No job was found. To keep completed jobs, omit ',
          h('code', null, 'removeOnComplete'),
          ', or set a retention time: ',
          h('code', null, '{ age: 86400 }'),
          '.',
        ),
      job && [
        h('p', { role: 'status' }, h('bdi', null, `${job.state} · ${factsOf(job)}`)),
        job.reason !== undefined && h('p', { class: 'fault' }, h('bdi', null, job.reason)),
        textView('Data', indented(job.data)),
        textView('Progress', indented(job.progress ?? '')),
        textView('Result', indented(job.result ?? '')),
        textView('Stack trace', stacksIn(job.stacktrace ?? '')),
        textView('Log', job.logs.join('\n')),
        textView('Options', indented(job.options)),
      ],
      buttons(
        mayWrite &&
          job?.state === 'failed' &&
          button('Retry', change('failed/retry', { method: 'POST', body: { id } })),
        // A job cannot be brought back, so this takes two clicks.
        mayWrite &&
          job &&
          (isDoomed
            ? button('Discard the job permanently', change(path, { method: 'DELETE' }), { class: 'danger' })
            : button('Discard …', () => attempt(async () => void (isDoomed = true)))),
        button('Refresh', () => attempt(load)),
      ),
    ],
  );
  void attempt(load);
}

/** @param {string} json a list of stacks, unless it was cut */
function stacksIn(json) {
  try {
    return JSON.parse(json).join('\n\n');
  } catch {
    return json;
  }
}

/**
 * @param {string} title
 * @param {string} text
 */
function textView(title, text) {
  return text !== '' && [h('h2', null, title), h('pre', { tabindex: '0', 'aria-label': title }, text)];
}

/** @param {JobRow} job */
function factsOf({ name, attempts, addedMs, finishedMs }) {
  const facts = [
    name,
    `added ${moment(addedMs, Date.now())}`,
    finishedMs !== undefined && `finished ${moment(finishedMs, Date.now())}`,
    attempts > 0 && counted(attempts, 'attempt'),
  ];
  return facts.filter(Boolean).join(' · ');
}
