import { asText, Refused } from '../../server/ui/page/api.js';
import { whenDialogCloses } from '../../server/ui/page/dialog.js';
import { h } from '../../server/ui/page/element.js';
import { count, counted, duration, moment, jsonTokens } from '../../server/ui/page/format.js';
import { valueOf, valueView } from '../../server/ui/page/names/names.js';
import { removeButton } from '../../server/ui/page/names/remove.js';
import { openPage, pageLink } from '../../server/ui/page/page.js';
import { diagnose } from '../../server/ui/page/queues/diagnosis.js';
import { askQueue, LONG, openFailures } from '../../server/ui/page/queues/failures.js';
import { button, buttons, field, form } from '../../server/ui/page/widgets.js';

/** @import { Content } from '../../server/ui/page/element.js' */
/** @import { Kind, Named } from '../../server/ui/page/names/names.js' */

/** @import { JobAttempt, JobDetails } from './client/job-types.ts' */

/** @typedef {'waiting' | 'delayed' | 'taken' | 'failed'} State */
/** @typedef {Named & { readonly [state in State]: number } & { readonly namespace?: string | undefined }} Queue */
/** @typedef {Readonly<Record<string, number | undefined>>} Settings */
/** @typedef {Named & Readonly<Record<'waiting' | 'taken' | 'started' | 'maxTaken' | 'perMinute', number>> & { readonly paused?: true }} Group */
/** @typedef {Omit<JobDetails, 'attempts' | 'omittedAttempts'>} Job */
/** @typedef {{ text: string, isId: boolean, jobs: readonly Job[], next: Record<string, number | null> }} Found */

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
const MAX_PROGRESS_SHOWN = 80;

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
  openQueue(queue, rights, () => undefined, query);
}

/**
 * Shows what is wrong, the number of jobs in each state, the jobs of one state or those that were searched for, and the
 * groups. If the link names a job, the page has only that.
 *
 * @param {Queue} queue
 * @param {readonly string[]} rights
 * @param {(queue: Queue | null) => void} onNews
 * @param {URLSearchParams} [linked]
 */
function openQueue({ name, namespace }, rights, onNews, linked) {
  const place = { type: 'queues', name, ...(namespace !== undefined && { namespace }) };
  const ask = (/** @type {string} */ part, options = {}) => askQueue(place, part, options);
  const pathOf = (/** @type {string} */ part) =>
    `v1/queues/${encodeURIComponent(name)}${part}${namespace === undefined ? '' : `?namespace=${encodeURIComponent(namespace)}`}`;
  const linkTo = (/** @type {Record<string, string>} */ query) => pageLink('queues', place, query);
  const [jobId, sought] = [linked?.get('job'), linked?.get('find')];
  /** @type {Content} */
  let diagnosis = null;
  const mayWrite = rights.includes('write');
  /** @type {(Queue & { readonly settings: Settings }) | null} */
  let queue = null;
  /** @type {State} */
  let shown = 'waiting';
  /** @type {{ readonly jobs: readonly Job[], readonly next: number | null }} */
  let page = { jobs: [], next: null };
  /** @type {{ readonly groups: readonly Group[], readonly next: string | null }} */
  let groups = { groups: [], next: null };
  /** @type {number | undefined} when the oldest waiting job was pushed */
  let oldestMs;
  /** @type {{ readonly job: JobDetails, readonly value: string } | null} */
  let chosen = null;
  /** @type {Found | null} */
  let found = null;
  /** The job that the next click removes. */
  let doomed = 0;

  const moreJobs = async () => {
    const { jobs, next } = await ask(`jobs?state=${shown}&limit=${PAGE}&after=${page.next}`);
    page = { jobs: [...page.jobs, ...jobs], next };
  };
  const moreGroups = async () => {
    const more = await ask(`groups?limit=${PAGE}&after=${encodeURIComponent(groups.next ?? '')}`);
    groups = { groups: [...groups.groups, ...more.groups], next: more.next };
  };
  const load = async (state = shown) => {
    const parts = ['', `jobs?state=${state}&limit=${PAGE}`, `groups?limit=${PAGE}`, 'jobs?limit=1'];
    const answers = await Promise.all(parts.map((part) => ask(part)));
    if (!jobId) diagnosis = await diagnose(place, answers[0].failed);
    [queue, page, groups] = answers;
    oldestMs = answers[3].jobs[0]?.pushedMs;
    shown = state;
    onNews(queue);
  };
  /** @returns {Promise<State>} the state whose jobs say most about what is wrong */
  const worstState = async () => {
    const [counts, delayed] = await Promise.all([ask(''), ask(`jobs?state=delayed&limit=${PAGE}`)]);
    if (counts.failed > 0) return 'failed';
    if (delayed.jobs.some((/** @type {Job} */ { reason }) => reason !== undefined)) return 'delayed';
    return STATES.find(([state]) => counts[state] > 0)?.[0] ?? 'waiting';
  };
  const show = async (/** @type {number} */ id) => {
    const answer = await ask(`jobs/${id}/attempts`, { read: asText });
    chosen = { job: JSON.parse(answer), value: valueIn(answer) };
  };
  /** Looks for `text` as an id, and as each field of `next` that has further jobs. */
  const search = async (
    /** @type {string} */ text,
    /** @type {Found['next']} */ next = { key: 0, group: 0 },
    /** @type {readonly Job[]} */ before = [],
  ) => {
    const fields = Object.keys(next).filter((one) => next[one] !== null);
    const byField = (/** @type {string} */ one) =>
      ask(`find?${one}=${encodeURIComponent(text)}&after=${next[one]}&limit=${PAGE}`, LONG);
    const [byId, ...pages] = await Promise.all([
      before.length === 0 && /^[1-9]\d{0,14}$/.test(text)
        ? ask(`jobs/${text}/attempts`).catch(unlessMissing)
        : [],
      ...fields.map(byField),
    ]);
    const all = new Map([before, byId, ...pages.map(({ jobs }) => jobs)].flat().map((job) => [job.id, job]));
    found = {
      text,
      isId: Object.keys(next).length === 0,
      jobs: [...all.values()],
      next: Object.fromEntries(fields.map((one, i) => [one, pages[i].next])),
    };
    chosen = null;
    if (all.size === 1) await show([...all.keys()][0]);
  };
  const refresh = async () => {
    await load();
    if (found !== null) await search(found.text, found.isId ? {} : undefined);
  };
  const change = async (/** @type {string} */ part, /** @type {string} */ method, body = {}) => {
    await ask(part, method === 'POST' ? { ...LONG, method, body } : { method });
    await refresh();
  };
  const action = (
    /** @type {Parameters<typeof button>[0]} */ text,
    /** @type {() => Promise<void>} */ run,
    props = {},
  ) => {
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
      state === 'taken' ? change('cancel', 'POST', { id }) : change(`jobs/${id}`, 'DELETE');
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
        h(
          'p',
          null,
          h('a', { href: linkTo({ job: String(id) }) }, h('strong', null, `Job ${id}`)),
          reason !== undefined && [': ', h('bdi', null, reason)],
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
        // The button stays, so that a double click does not hit the next one.
        !jobId &&
          (chosen?.job.id === id
            ? action('Hide', async () => void (chosen = null), { 'aria-label': `Hide job ${id}` })
            : action('Show', () => show(id), { 'aria-label': `Show job ${id}` })),
        mayWrite &&
          job.state === 'failed' &&
          action('Retry', () => change('failed/retry', 'POST', { id }), { 'aria-label': `Retry job ${id}` }),
        mayWrite &&
          job.state === 'delayed' &&
          job.untilMs !== undefined &&
          action('Run now', () => change('delayed/promote', 'POST', { id }), {
            'aria-label': `Run job ${id} now`,
          }),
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
      action(text, () => ((found = null), load(state)), {
        class: 'plain',
        'aria-pressed': String(found === null && state === shown),
      }),
      state === 'waiting' &&
        oldestMs !== undefined &&
        h('small', null, `oldest pushed ${ago(oldestMs, Date.now())}`),
      h('span', null, count(queue?.[state] ?? 0)),
    );

  const foundView = (/** @type {Found} */ { text, isId, jobs, next }) => [
    h(
      'h3',
      { id: 'found', hidden: isId },
      h('a', { href: linkTo({ [isId ? 'job' : 'find']: text }) }, 'Results for ', h('bdi', null, text)),
    ),
    jobs.length === 0
      ? h(
          'p',
          { role: 'status' },
          'No job was found. The job may have completed. To keep completed jobs for a day, push them with ',
          h('code', null, '{ keepResultMs: 86_400_000 }'),
          '.',
        )
      : h('ul', { class: 'names jobs', 'aria-labelledby': 'found' }, jobs.map(jobView)),
    Object.values(next).some((after) => after !== null) &&
      buttons(action(`Next ${PAGE}`, () => search(text, next, jobs))),
  ];

  const groupItem = (/** @type {Group} */ group) => {
    const verb = group.paused ? 'Resume' : 'Pause';
    const toggle = () => change(verb.toLowerCase(), 'POST', { group: group.name });
    return h(
      'li',
      { key: group.name },
      action(h('bdi', null, group.name), () => search(group.name, { group: 0 }), { class: 'plain' }),
      h('span', null, groupText(group)),
      mayWrite && action(verb, toggle, { 'aria-label': `${verb} group ${group.name}` }),
    );
  };

  const confirmation = { expected: name, label: 'Type the name of the queue to continue' };
  const byReason = () => {
    openFailures(place, mayWrite);
    whenDialogCloses(() => attempt(refresh));
  };
  const queueView = () => [
    diagnosis,
    queue !== null && [
      h('ul', { class: 'names states', 'aria-label': 'Jobs' }, STATES.map(stateView)),
      h('p', { class: 'small' }, settingsText(queue.settings)),
      form(
        { role: 'search', class: 'search', key: 'search' },
        (data) =>
          attempt(async () =>
            data.get('job') === '' ? void (found = null) : search(String(data.get('job'))),
          ),
        field('job-search', 'Job ID, key or group', { name: 'job' }),
        h('button', null, 'Find'),
      ),
    ],
    found !== null && foundView(found),
    found === null &&
      page.jobs.length > 0 && [
        h('h3', { id: 'jobs' }, STATES.find(([state]) => state === shown)?.[2]),
        h('ul', { class: 'names jobs', 'aria-labelledby': 'jobs' }, page.jobs.map(jobView)),
        buttons(
          page.next !== null && action(`Next ${PAGE}`, moreJobs),
          shown === 'failed' && button('Group by reason', byReason),
          mayWrite &&
            shown === 'delayed' &&
            action('Run all retries now', () => change('delayed/promote', 'POST', { onlyRetries: true })),
          mayWrite &&
            shown === 'failed' && [
              action('Retry all failed jobs', () => change('failed/retry', 'POST')),
              removeButton('Discard all failed jobs …', {
                ...confirmation,
                title: `Discard the failed jobs of ${name}`,
                warning: 'Discarded jobs cannot be recovered.',
                action: 'Discard the jobs',
                path: pathOf('/failed'),
                done: 'The failed jobs were discarded.',
                onDone: () => void attempt(refresh),
              }),
            ],
        ),
      ],
    groups.groups.length > 0 && [
      h('h3', { id: 'groups' }, 'Groups'),
      h('ul', { class: 'names groups', 'aria-labelledby': 'groups' }, groups.groups.map(groupItem)),
      groups.next !== null && action(`Next ${PAGE} groups`, moreGroups),
    ],
    buttons(
      mayWrite &&
        removeButton('Drop this queue …', {
          ...confirmation,
          title: `Drop ${name}`,
          warning: 'The queue and all its jobs and schedules will be deleted permanently.',
          action: 'Drop the queue',
          path: pathOf(''),
          done: 'The queue was dropped.',
          onDone: () => {
            onNews(null);
            location.hash = '';
          },
        }),
      action('Refresh', refresh),
    ),
  ];
  const parent = { title: name, link: linkTo(sought ? { find: sought } : {}) };
  /** @type {ReturnType<typeof openPage>} */
  const attempt = jobId
    ? openPage({ title: `Job ${jobId}`, link: linkTo({ job: jobId }), parent }, () => [
        found !== null && foundView(found),
        buttons(action('Refresh', refresh)),
      ])
    : openPage(parent, queueView);
  void attempt(async () => {
    if (jobId) return search(jobId, {});
    await load(await worstState());
    if (sought) await search(sought);
  });
}

/** @param {unknown} error */
function unlessMissing(error) {
  if (error instanceof Refused && error.code === 'NOT_FOUND') return [];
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
