import { act } from '../../server/ui/page/actions.js';
import { Refused } from '../../server/ui/page/api.js';
import { confirmedButton } from '../../server/ui/page/confirmation.js';
import { h } from '../../server/ui/page/element.js';
import { count, counted, indented, moment, shortened } from '../../server/ui/page/format.js';
import { valueView } from '../../server/ui/page/names/names.js';
import { openPage, pageLink } from '../../server/ui/page/page.js';
import { readFirst } from '../../server/ui/page/paging.js';
import { diagnose } from '../../server/ui/page/queues/diagnosis.js';
import { askQueue, openFailures } from '../../server/ui/page/queues/failures.js';
import { refreshButton, reloadViews } from '../../server/ui/page/views.js';
import { button, buttons, field, form, readOnlyView } from '../../server/ui/page/widgets.js';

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
  /** @type {{ state: string | undefined, jobs: number }} */
  let wanted = { state: undefined, jobs: PAGE };
  const want = (/** @type {string} */ state, /** @type {number} */ jobs) => {
    wanted = { state, jobs };
    reloadViews();
  };
  const load = async () => {
    /** @type {JobPage} */
    const { counts } = await askQueue(queue, 'jobs?limit=1');
    const state = (wanted.state ??= STATES.find(([one]) => (counts[one] ?? 0) > 0)?.[0] ?? shown);
    const { items } = await readFirst(wanted.jobs, 'jobs', async ({ after = '0', limit }) => {
      const { jobs } = await askQueue(queue, `jobs?state=${state}&start=${after}&limit=${limit}`);
      return { jobs, next: jobs.length < Number(limit) ? null : Number(after) + jobs.length };
    });
    diagnosis = await diagnose(queue, counts['failed'] ?? 0);
    page = { counts, jobs: items };
    shown = state;
  };
  const countOf = (/** @type {string} */ state) => page?.counts[state] ?? 0;
  const stateView = (/** @type {[string, string]} */ [state, text]) =>
    h(
      'li',
      { key: state },
      button(text, () => want(state, PAGE), {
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
          job.reason !== undefined && [': ', h('bdi', null, shortened(job.reason))],
        ),
        h('small', null, h('bdi', null, factsOf(job))),
      ),
    );
  openPage(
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
          page.jobs.length < countOf(shown) && button(`Next ${PAGE}`, () => want(shown, wanted.jobs + PAGE)),
          countOf('failed') > 0 && button('Group by reason', () => openFailures(queue, mayWrite)),
          refreshButton(),
        ),
      ],
    load,
  );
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
  const load = async () => {
    job = await askQueue(queue, path).catch((error) => {
      if (error instanceof Refused && error.code === 'NOT_FOUND') return null;
      throw error;
    });
  };
  const retry = () =>
    act(async () => {
      await askQueue(queue, 'failed/retry', { method: 'POST', body: { id } });
      return `Job ${id} was retried.`;
    });
  const discarding = {
    title: `Discard job ${id} of ${queue.name}`,
    warning: 'The job cannot be recovered.',
    action: 'Discard the job permanently',
    done: `Job ${id} was discarded.`,
  };
  const discardButton = (/** @type {ShownJob} */ { state }) =>
    confirmedButton('Discard …', discarding, () =>
      askQueue(queue, path, { method: 'DELETE', seen: { state } }),
    );
  const parent = { title: queue.name, link: pageLink('bullmq', queue) };
  openPage(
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
      job && readOnlyView(mayWrite),
      buttons(
        mayWrite && job?.state === 'failed' && button('Retry', retry),
        mayWrite && job && discardButton(job),
        refreshButton(),
      ),
    ],
    load,
  );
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
  return text !== '' && [h('h2', null, title), valueView(text, title)];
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
