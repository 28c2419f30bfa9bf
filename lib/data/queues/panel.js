import { act } from '../../server/ui/page/actions.js';
import { asText, Refused } from '../../server/ui/page/api.js';
import { askAndChange, confirmedButton, removeButton } from '../../server/ui/page/confirmation.js';
import { h } from '../../server/ui/page/element.js';
import {
  count,
  counted,
  duration,
  moment,
  jsonTokens,
  shortened,
  visible,
} from '../../server/ui/page/format.js';
import { valueOf, valueView } from '../../server/ui/page/names/names.js';
import { openPage, pageLink } from '../../server/ui/page/page.js';
import { readFirst } from '../../server/ui/page/paging.js';
import { diagnose } from '../../server/ui/page/queues/diagnosis.js';
import { askQueue, jobsWere, LONG, openFailures } from '../../server/ui/page/queues/failures.js';
import { refreshButton, reloadViews } from '../../server/ui/page/views.js';
import { button, buttons, field, form, readOnlyView } from '../../server/ui/page/widgets.js';

/** @import { Content } from '../../server/ui/page/element.js' */
/** @import { Kind, Named } from '../../server/ui/page/names/names.js' */

/** @import { JobAttempt, JobDetails } from './client/job-types.ts' */

/** @typedef {'waiting' | 'delayed' | 'taken' | 'failed'} State */
/** @typedef {Named & { readonly [state in State]: number } & { readonly namespace?: string | undefined }} Queue */
/** @typedef {Readonly<Record<string, number | undefined>>} Settings */
/** @typedef {Named & Readonly<Record<'waiting' | 'taken' | 'started' | 'maxTaken' | 'perMinute', number>> & { readonly paused?: true }} Group */
/** @typedef {Omit<JobDetails, 'attempts' | 'omittedAttempts'>} Job */
/** @typedef {{ text: string, fields: readonly ('id' | 'key' | 'group')[] }} Search */
/** @typedef {{ search: Search, jobs: readonly Job[], hasMore: boolean }} Found */

/** @type {Kind<Queue>} */
export const panel = { title: 'Queues', path: 'queues', facts, open: openQueue, follow, hasReasons: true };

/** @type {readonly (readonly [state: State, text: string, title: string])[]} */
const STATES = [
  ['waiting', 'Waiting for a worker', 'Waiting jobs'],
  ['delayed', 'Delayed', 'Delayed jobs'],
  ['taken', 'Running', 'Running jobs'],
  ['failed', 'Failed permanently', 'Failed jobs'],
];
/** @type {Readonly<Record<JobAttempt['outcome'], string>>} */
const OUTCOMES = {
  running: 'Running',
  done: 'Done',
  failed: 'Failed',
  lost: 'Lease expired',
  excused: 'Not counted as an attempt',
  givenBack: 'Returned to the queue',
};
const PAGE = 20;
const NOTHING = { items: [], hasMore: false };
const MAX_PROGRESS_SHOWN = 80;

/** @param {Queue} queue */
function jobsIn(queue) {
  return STATES.reduce((sum, [state]) => sum + queue[state], 0);
}

/** @param {Queue} queue */
function facts(queue) {
  const some = STATES.filter(([state]) => queue[state] > 0);
  return some.length === 0 ? 'empty' : some.map(([state]) => `${count(queue[state])} ${state}`).join(', ');
}

/**
 * Opens `#queues/NAME?job=ID`, or `?find=TEXT` for an id, a key or a group.
 *
 * @param {string} name
 * @param {URLSearchParams} query
 * @param {readonly string[]} rights
 */
function follow(name, query, rights) {
  const queue = {
    name,
    namespace: query.get('namespace') ?? undefined,
    waiting: 0,
    delayed: 0,
    taken: 0,
    failed: 0,
  };
  openQueue(queue, rights, query);
}

/**
 * Shows what is wrong, the number of jobs in each state, the jobs of one state or those that were searched for, and the
 * groups. If the link names a job, the page has only that.
 *
 * @param {Queue} queue
 * @param {readonly string[]} rights
 * @param {URLSearchParams} [linked]
 */
function openQueue({ name, namespace }, rights, linked) {
  const place = { type: 'queues', name, ...(namespace !== undefined && { namespace }) };
  const ask = (/** @type {string} */ part, options = {}) => askQueue(place, part, options);
  const pathOf = (/** @type {string} */ part) =>
    `v1/queues/${encodeURIComponent(name)}${part}${namespace === undefined ? '' : `?namespace=${encodeURIComponent(namespace)}`}`;
  const linkTo = (/** @type {Record<string, string>} */ query) => pageLink('queues', place, query);
  const [jobId, sought] = [linked?.get('job'), linked?.get('find')];
  /** @type {Content} */
  let diagnosis = null;
  const mayWrite = rights.includes('write');
  /**
   * What the user has asked to see. The variables below it hold what has been loaded.
   *
   * @type {{ state: State | null, search: Search | null, jobs: number, groups: number, chosenId: number | null }}
   */
  const wanted = { state: null, search: null, jobs: PAGE, groups: PAGE, chosenId: null };
  if (jobId) wanted.search = { text: jobId, fields: ['id'] };
  else if (sought) wanted.search = searchFor(sought);
  /** @type {(Queue & { readonly settings: Settings }) | null | undefined} null if it does not exist */
  let queue;
  /** @type {State} */
  let shown = 'waiting';
  /** @type {{ readonly items: readonly Job[], readonly hasMore: boolean }} */
  let page = NOTHING;
  /** @type {{ readonly items: readonly Group[], readonly hasMore: boolean }} */
  let groups = NOTHING;
  /** @type {number | undefined} when the oldest waiting job was pushed */
  let oldestMs;
  /** @type {{ readonly job: JobDetails, readonly value: string } | null} */
  let chosen = null;
  /** @type {Found | null} */
  let found = null;
  let isRemoved = false;

  const want = (/** @type {Partial<typeof wanted>} */ more) => {
    Object.assign(wanted, more);
    reloadViews();
  };
  const wantSearch = (/** @type {Search | null} */ search) => want({ search, jobs: PAGE, chosenId: null });
  const askPart = (/** @type {string} */ part, /** @type {Record<string, string>} */ query, options = {}) =>
    ask(`${part}?${new URLSearchParams(query)}`, options);
  /**
   * @param {Queue} counts
   * @returns {Promise<State>} the state whose jobs say most about what is wrong
   */
  const worstState = async (counts) => {
    if (counts.failed > 0) return 'failed';
    const delayed = await ask(`jobs?state=delayed&limit=${PAGE}`);
    if (delayed.jobs.some((/** @type {Job} */ { reason }) => reason !== undefined)) return 'delayed';
    return STATES.find(([state]) => counts[state] > 0)?.[0] ?? 'waiting';
  };
  /** @returns {Promise<Found>} */
  const find = async (/** @type {Search} */ search) => {
    const { text, fields } = search;
    const byField = async (/** @type {Search['fields'][number]} */ one) => {
      if (one !== 'id')
        return readFirst(wanted.jobs, 'jobs', (query) => askPart('find', { [one]: text, ...query }, LONG));
      const job = /^[1-9]\d{0,14}$/.test(text)
        ? await ask(`jobs/${text}/attempts`).catch(unlessMissing)
        : null;
      return job === null ? NOTHING : { items: [job], hasMore: false };
    };
    const lists = await Promise.all(fields.map(byField));
    const jobs = [...new Map(lists.flatMap(({ items }) => items).map((job) => [job.id, job])).values()];
    if (jobs.length === 1 && search !== found?.search) wanted.chosenId = jobs[0].id;
    return { search, jobs, hasMore: lists.some(({ hasMore }) => hasMore) };
  };
  const readChosen = async () => {
    if (wanted.chosenId === null) return null;
    const answer = await ask(`jobs/${wanted.chosenId}/attempts`, { read: asText }).catch(unlessMissing);
    return answer && { job: JSON.parse(answer), value: valueIn(answer) };
  };
  const loadJobs = async () => {
    const results = wanted.search && (await find(wanted.search));
    [found, chosen] = [results, await readChosen()];
  };
  const load = async () => {
    const counts = await ask('').catch(unlessMissing);
    if (counts === null) {
      queue = null;
      return;
    }
    const state = (wanted.state ??= await worstState(counts));
    const answers = await Promise.all([
      readFirst(wanted.jobs, 'jobs', (query) => askPart('jobs', { state, ...query })),
      readFirst(wanted.groups, 'groups', (query) => askPart('groups', query)),
      diagnose(place, counts.failed),
      ask('jobs?limit=1'),
    ]);
    await loadJobs();
    [page, groups, diagnosis] = answers;
    [queue, shown, oldestMs] = [counts, state, answers[3].jobs[0]?.pushedMs];
  };
  const post = (/** @type {string} */ part, body = {}, /** @type {object | undefined} */ seen = undefined) =>
    ask(part, { ...LONG, method: 'POST', body, seen });
  /**
   * @param {string} text
   * @param {Parameters<typeof post>} request
   * @param {(answer: any) => string} done
   * @param {string} [label]
   */
  const action = (text, request, done, label) =>
    button(text, () => act(() => post(...request).then(done)), { 'aria-label': label });

  const removal = (/** @type {Job} */ { id, state }) => {
    const isRunning = state === 'taken';
    const verb = isRunning ? 'Cancel' : 'Discard';
    return confirmedButton(
      `${verb} …`,
      {
        title: `${verb} job ${id} of ${name}`,
        warning: `${isRunning ? 'A worker is running this job. ' : ''}The job cannot be recovered.`,
        action: `${verb} job ${id} permanently`,
        done: `Job ${id} was ${isRunning ? 'cancelled' : 'discarded'}.`,
      },
      async () => {
        const seen = { state };
        await (isRunning ? post('cancel', { id }, seen) : ask(`jobs/${id}`, { method: 'DELETE', seen }));
        isRemoved = Boolean(jobId);
      },
      { 'aria-label': `${verb} job ${id}` },
    );
  };

  /** The confirmation needs the time of the latest failure, for which the node reads all failed jobs. */
  const discardFailed = async () => {
    /** @type {{ reasons: { jobs: number, lastFailedMs: number }[], otherJobs: number }} */
    const { reasons, otherJobs } = await ask('failed/reasons', LONG);
    const seen = {
      jobs: reasons.reduce((sum, { jobs }) => sum + jobs, otherJobs),
      lastFailedMs: Math.max(0, ...reasons.map(({ lastFailedMs }) => lastFailedMs)),
    };
    askAndChange(
      {
        ...confirmation,
        title: `Discard ${counted(seen.jobs, 'failed job')} of ${name}`,
        warning: 'Discarded jobs cannot be recovered.',
        action: 'Discard the jobs',
      },
      async () => jobsWere((await ask('failed', { ...LONG, method: 'DELETE', seen })).discarded, 'discarded'),
    );
    return null;
  };

  const jobView = (/** @type {Job} */ job) => {
    const { id, reason, stack } = job;
    const isChosen = chosen?.job.id === id;
    return h(
      'li',
      { key: id },
      h(
        'div',
        null,
        h(
          'p',
          null,
          h('a', { href: linkTo({ job: String(id) }) }, h('strong', null, `Job ${id}`)),
          reason !== undefined && [': ', h('bdi', null, isChosen ? reason : shortened(reason))],
        ),
        h(
          'small',
          null,
          [
            ...(found === null ? [] : [job.state]),
            ...factsOf(chosen?.job.id === id ? chosen.job : job, Date.now()),
          ].map((fact, i) => [i > 0 && ' · ', h('bdi', null, fact)]),
        ),
      ),
      buttons(
        !jobId &&
          button(isChosen ? 'Hide' : 'Show', () => want({ chosenId: isChosen ? null : id }), {
            'aria-label': `${isChosen ? 'Hide' : 'Show'} job ${id}`,
          }),
        mayWrite &&
          job.state === 'failed' &&
          action(
            'Retry',
            ['failed/retry', { id }],
            ({ retried }) => `Job ${id} was ${retried > 0 ? '' : 'not '}retried.`,
            `Retry job ${id}`,
          ),
        mayWrite &&
          job.state === 'delayed' &&
          job.untilMs !== undefined &&
          action(
            'Run now',
            ['delayed/promote', { id }],
            ({ promoted }) => `Job ${id} ${promoted > 0 ? 'was made available' : 'was no longer delayed'}.`,
            `Run job ${id} now`,
          ),
        mayWrite && job.state !== 'done' && removal(job),
      ),
      chosen?.job.id === id && [
        job.state !== 'done' && valueView(chosen.value),
        attemptsView(chosen.job),
        stack !== undefined &&
          h('pre', { tabindex: '0', 'aria-label': 'Stack trace' }, stack.replace(/^ +/gm, '')),
      ],
    );
  };

  const stateView = (/** @type {(typeof STATES)[number]} */ [state, text]) =>
    h(
      'li',
      { key: state },
      button(text, () => want({ state, search: null, jobs: PAGE }), {
        class: 'plain',
        'aria-pressed': String(found === null && state === shown),
      }),
      state === 'waiting' &&
        oldestMs !== undefined &&
        h('small', null, `oldest pushed ${ago(oldestMs, Date.now())}`),
      h('span', null, count(queue?.[state] ?? 0)),
    );

  const moreJobs = () => button(`Next ${PAGE}`, () => want({ jobs: wanted.jobs + PAGE }));
  const foundView = (/** @type {Found} */ { search: { text }, jobs, hasMore }) => [
    h(
      'h3',
      { id: 'found', hidden: Boolean(jobId) },
      h('a', { href: linkTo({ [jobId ? 'job' : 'find']: text }) }, 'Results for ', h('bdi', null, text)),
    ),
    jobs.length === 0
      ? h(
          'p',
          { role: 'status' },
          isRemoved
            ? 'You have removed this job.'
            : [
                'No job was found. It may have completed, or have been discarded. To keep completed jobs for a day, push them with ',
                h('code', null, '{ keepResultMs: 86_400_000 }'),
                '.',
              ],
        )
      : h('ul', { class: 'names jobs', 'aria-labelledby': 'found' }, jobs.map(jobView)),
    hasMore && buttons(moreJobs()),
  ];

  const groupItem = (/** @type {Group} */ group) => {
    const verb = group.paused ? 'Resume' : 'Pause';
    const done = () => `The group ${group.name} was ${group.paused ? 'resumed' : 'paused'}.`;
    return h(
      'li',
      { key: group.name },
      button(h('bdi', null, visible(group.name)), () => wantSearch({ text: group.name, fields: ['group'] }), {
        class: 'plain',
      }),
      h('span', null, groupText(group)),
      mayWrite &&
        action(verb, [verb.toLowerCase(), { group: group.name }], done, `${verb} group ${group.name}`),
    );
  };

  const confirmation = { expected: name, label: 'Type the name of the queue to continue' };
  const queueView = (/** @type {Queue} */ counts, /** @type {Settings} */ settings) => [
    h('div', { hidden: !diagnosis }, diagnosis),
    h('ul', { class: 'names states', 'aria-label': 'Jobs' }, STATES.map(stateView)),
    h('p', { class: 'small' }, settingsText(settings)),
    form(
      { role: 'search', class: 'search', key: 'search' },
      (data) => wantSearch(data.get('job') === '' ? null : searchFor(String(data.get('job')))),
      field('job-search', 'Job ID, key or group', { name: 'job' }),
      h('button', null, 'Find'),
    ),
    found !== null && foundView(found),
    found === null &&
      page.items.length > 0 && [
        h('h3', { id: 'jobs' }, STATES.find(([state]) => state === shown)?.[2]),
        h('ul', { key: 'jobs', class: 'names jobs', 'aria-labelledby': 'jobs' }, page.items.map(jobView)),
        buttons(
          page.hasMore && moreJobs(),
          shown === 'failed' && button('Group by reason', () => openFailures(place, mayWrite)),
          mayWrite &&
            shown === 'delayed' &&
            action('Run all retries now', ['delayed/promote', { onlyRetries: true }], ({ promoted }) =>
              jobsWere(promoted, 'made available'),
            ),
          mayWrite &&
            shown === 'failed' && [
              action('Retry all failed jobs', ['failed/retry', {}, { jobs: counts.failed }], ({ retried }) =>
                jobsWere(retried, 'retried'),
              ),
              button('Discard all failed jobs …', () => act(discardFailed)),
            ],
        ),
      ],
    readOnlyView(mayWrite),
    groups.items.length > 0 && [
      h('h3', { id: 'groups' }, 'Groups'),
      h('ul', { class: 'names groups', 'aria-labelledby': 'groups' }, groups.items.map(groupItem)),
      groups.hasMore && button(`Next ${PAGE} groups`, () => want({ groups: wanted.groups + PAGE })),
    ],
    buttons(
      mayWrite &&
        removeButton('Drop this queue …', {
          ...confirmation,
          title: `Drop ${name}`,
          warning: `The queue, its ${counted(jobsIn(counts), 'job')} and its schedules will be deleted permanently.`,
          action: 'Drop the queue',
          path: pathOf(''),
          seen: { jobs: jobsIn(counts), failed: counts.failed },
          done: 'The queue was dropped.',
        }),
      refreshButton(),
    ),
  ];
  const parent = { title: name, link: linkTo(sought ? { find: sought } : {}) };
  const missingView = () => [h('p', null, 'This queue does not exist.'), buttons(refreshButton())];
  const jobPageView = () => [
    found !== null && foundView(found),
    readOnlyView(mayWrite),
    buttons(refreshButton()),
  ];
  if (jobId) openPage({ title: `Job ${jobId}`, link: linkTo({ job: jobId }), parent }, jobPageView, loadJobs);
  else
    openPage(
      parent,
      () => (queue === null ? missingView() : queue && queueView(queue, queue.settings)),
      load,
    );
}

/**
 * @param {string} text
 * @returns {Search}
 */
function searchFor(text) {
  return { text, fields: ['id', 'key', 'group'] };
}

/** @param {unknown} error */
function unlessMissing(error) {
  if (error instanceof Refused && error.code === 'NOT_FOUND') return null;
  throw error;
}

/** @param {JobDetails} job */
function attemptsView({ attempts, omittedAttempts }) {
  const view = (/** @type {JobAttempt} */ { outcome, startedMs, durationMs, worker, reason, lines }) => {
    const parts = [
      startedMs !== undefined && moment(startedMs, Date.now()),
      durationMs !== undefined && `for ${duration(durationMs)}`,
      worker !== undefined && `on ${worker}`,
    ];
    return h(
      'li',
      null,
      h(
        'p',
        null,
        h('strong', null, OUTCOMES[outcome]),
        reason !== undefined && [': ', h('bdi', null, reason)],
      ),
      h('small', null, h('bdi', null, parts.filter((part) => part !== false).join(' · '))),
      lines.length > 0 && h('pre', { tabindex: '0', 'aria-label': 'Log' }, lines.join('\n')),
    );
  };
  return (
    attempts.length > 0 &&
    h(
      'ol',
      { class: 'attempts', 'aria-label': 'Attempts' },
      omittedAttempts > 0 &&
        h('li', { class: 'small' }, `${counted(omittedAttempts, 'more attempt')} not retained`),
      attempts.map(view),
    )
  );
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
    state === 'taken' && `attempt ${tries}`,
    (state === 'waiting' || state === 'delayed') && tries > 0 && `${triesText} so far`,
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
  maxFailed,
  keepFailedMs,
}) {
  const limits = (/** @type {number | undefined} */ atATime, /** @type {number | undefined} */ rate) =>
    [atATime && `${count(atATime)} at a time`, rate && `${count(rate)} per minute`]
      .filter(Boolean)
      .join(' and ');
  const forAll = limits(maxTaken, perMinute);
  const forGroups = limits(groupMaxTaken, groupPerMinute);
  return [
    `A lease lasts ${duration(leaseMs)}.`,
    `A job is attempted up to ${counted(maxTries, 'time')}${timeLimitMs ? `, for at most ${duration(timeLimitMs)} each` : ''}.`,
    forAll && `Queue limit: ${forAll}.`,
    forGroups && `Limit per group: ${forGroups}.`,
    maxFailed && `The last ${counted(maxFailed, 'failed job')} are kept.`,
    keepFailedMs && `Failed jobs are removed after ${duration(keepFailedMs)}.`,
  ]
    .filter(Boolean)
    .join(' ');
}

/**
 * Says which limit holds a group's jobs back, if one does.
 *
 * @param {Group} group
 */
function groupText({ paused, waiting, taken, started, maxTaken, perMinute }) {
  const limit =
    (maxTaken > 0 && taken >= maxTaken && `${count(maxTaken)} at a time`) ||
    (perMinute > 0 && started >= perMinute && `${count(perMinute)} per minute`);
  const held = paused ? ', paused' : waiting > 0 && limit ? `, at its limit of ${limit}` : '';
  return `${count(waiting)} waiting, ${count(taken)} taken${held}`;
}

/**
 * Returns the value of a job as JSON text. Its progress comes before it, and may have a field of the same name.
 *
 * @param {string} answer
 */
function valueIn(answer) {
  let depth = 0;
  let start = 0;
  for (const [token, index] of jsonTokens(answer)) {
    if (token === '{' || token === '[') depth++;
    else if (token === '}' || token === ']') depth--;
    else if (depth !== 1 || answer[index + token.length] !== ':') continue;
    else if (token === '"value"') start = index;
    else if (token === '"result"') return valueOf(answer.slice(start, index), ',');
  }
  return '';
}
