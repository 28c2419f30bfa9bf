import { act } from '../../server/ui/page/actions.js';
import { ask, Refused } from '../../server/ui/page/api.js';
import { confirmedButton } from '../../server/ui/page/confirmation.js';
import { h } from '../../server/ui/page/element.js';
import { count, counted, duration, indented, moment, shortened } from '../../server/ui/page/format.js';
import { valueView as textView } from '../../server/ui/page/names/names.js';
import { openPage, pageLink } from '../../server/ui/page/page.js';
import { readFirst } from '../../server/ui/page/paging.js';
import { refreshButton, reloadViews } from '../../server/ui/page/views.js';
import { button, buttons, field, form } from '../../server/ui/page/widgets.js';

/** @import { Kind, Named } from '../../server/ui/page/names/names.js' */

/** @import { RunDetails, RunFailure, RunInfo, RunSummary, StepInfo } from './types.ts' */

/** @typedef {{ readonly name: string, readonly namespace: string | null, readonly mayWrite: boolean }} Place */

/** @typedef {RunInfo & Pick<RunDetails, 'running'>} ShownRun */

/** @type {Kind<Named>} */
export const panel = {
  title: 'Workflows',
  path: 'workflows',
  facts: () => '',
  open: ({ name }, rights) => openRuns({ name, namespace: null, mayWrite: rights.includes('write') }),
  follow,
};

const STATES = /** @type {const} */ ([
  ['', 'All'],
  ['running', 'Running'],
  ['held', 'Held'],
  ['failed', 'Failed'],
  ['done', 'Done'],
  ['cancelled', 'Cancelled'],
]);
/** The irreversible actions on a run, keyed by the last segment of their path. */
const DECISIONS = {
  resume: {
    verb: 'Resume',
    warning:
      'The run continues with the deployed code. A step that was renamed, or whose result was not recorded, runs again.',
    action: 'Resume, although steps may run again',
    done: 'was resumed',
  },
  fail: {
    verb: 'Fail',
    warning: 'The run fails. Its parent run, if any, receives the error and may undo its own work.',
    action: 'Fail the run',
    done: 'has failed',
  },
  cancel: {
    verb: 'Cancel',
    warning: 'A cancelled run cannot be continued, and work that it has done may be undone.',
    action: 'Cancel the run permanently',
    done: 'was cancelled',
  },
};
const RUNS = 20;
const STEPS = 100;
/** A value up to this length stays on one line, and one up to ten times as long starts expanded. */
const SHORT = 60;

/**
 * Opens `#workflows/NAME`, or `#workflows/NAME?run=ID`.
 *
 * @param {string} name
 * @param {URLSearchParams} query
 * @param {readonly string[]} rights
 */
function follow(name, query, rights) {
  const place = { name, namespace: query.get('namespace'), mayWrite: rights.includes('write') };
  const id = query.get('run');
  if (id === null) openRuns(place);
  else openRun(place, id);
}

/**
 * @param {Place} place
 * @param {string} part below the workflow
 * @param {Record<string, string>} [query]
 * @param {string} [method]
 */
function askRuns({ name, namespace }, part, query = {}, method = 'GET') {
  const search = new URLSearchParams({ ...query, ...(namespace !== null && { namespace }) });
  return ask(`v1/workflows/${encodeURIComponent(name)}/${part}?${search}`, {
    method,
    read: parseExactly,
  });
}

/**
 * Keeps the digits of numbers that have more than JavaScript holds, where the browser can.
 *
 * @param {string} text
 */
function parseExactly(text) {
  const { rawJSON } = /** @type {{ rawJSON?: (source: string) => unknown }} */ (JSON);
  return JSON.parse(text, (_key, value, /** @type {{ source?: string } | undefined} */ context = undefined) =>
    typeof value === 'number' && Math.abs(value) > Number.MAX_SAFE_INTEGER && rawJSON && context?.source
      ? rawJSON(context.source)
      : value,
  );
}

/**
 * @param {Place} place
 * @param {string} id
 * @param {string} [text]
 */
function runLink(place, id, text = id) {
  return h('a', { href: pageLink('workflows', place, { run: id }) }, h('bdi', null, text));
}

/** @param {Place} place */
function openRuns(place) {
  /** @type {string} */
  let shown = '';
  /** @type {{ readonly items: readonly RunSummary[], readonly hasMore: boolean } | null} */
  let page = null;
  let wanted = { state: shown, runs: RUNS };
  const want = (/** @type {string} */ state, /** @type {number} */ runs) => {
    wanted = { state, runs };
    reloadViews();
  };
  const load = async () => {
    const { state, runs } = wanted;
    const part = state === 'held' ? state : 'runs';
    page = await readFirst(runs, 'runs', (query) =>
      askRuns(place, part, { ...query, ...(part === 'runs' && state !== '' && { state }) }),
    );
    shown = state;
  };
  const runView = (/** @type {RunSummary} */ run) =>
    h(
      'li',
      { key: run.id },
      h(
        'div',
        null,
        h(
          'p',
          null,
          h('strong', null, runLink(place, run.id)),
          run.reason !== undefined && [': ', h('bdi', null, shortened(run.reason))],
          run.held !== undefined && [': ', h('bdi', null, shortened(run.held.reason))],
        ),
        h('small', null, h('bdi', null, factsOf(run).join(' · '))),
      ),
    );
  const content = () => [
    h(
      'div',
      { class: 'buttons runs', role: 'group', 'aria-label': 'State' },
      STATES.map(([state, text]) =>
        button(text, () => want(state, RUNS), {
          class: 'plain',
          'aria-pressed': String(state === shown),
        }),
      ),
    ),
    form(
      { role: 'search', class: 'search', key: 'search' },
      (data) => data.get('run') !== '' && openRun(place, String(data.get('run'))),
      field('run-search', 'Run ID', { name: 'run' }),
      h('button', null, 'Find'),
    ),
    page?.items.length === 0 && h('p', { role: 'status' }, 'No runs were found.'),
    page !== null &&
      page.items.length > 0 &&
      h('ul', { class: 'names jobs', 'aria-label': 'Runs' }, page.items.map(runView)),
    buttons(
      page?.hasMore === true && button(`Next ${RUNS}`, () => want(shown, wanted.runs + RUNS)),
      refreshButton(),
    ),
  ];
  openPage({ title: place.name, link: pageLink('workflows', place) }, content, load);
}

/**
 * Shows a run as a timeline of its steps.
 *
 * @param {Place} place
 * @param {string} id
 */
function openRun(place, id) {
  const path = `runs/${encodeURIComponent(id)}`;
  /** @type {ShownRun | null} */
  let run = null;
  /** @type {{ readonly items: readonly StepInfo[], readonly hasMore: boolean }} */
  let journal = { items: [], hasMore: false };
  let wantedSteps = STEPS;
  /** @type {{ readonly events: RunDetails['events'], readonly next: string | null }} */
  let inbox = { events: [], next: null };
  const load = async () => {
    [run, journal, inbox] = await Promise.all([
      askRuns(place, path),
      readFirst(wantedSteps, 'steps', (query) => askRuns(place, `${path}/steps`, query)),
      askRuns(place, `${path}/events`, { limit: String(STEPS) }),
    ]);
  };
  const moreSteps = () => {
    wantedSteps += STEPS;
    reloadViews();
  };
  /** The node changes only a run whose state still allows it, and otherwise answers with a flag that is false. */
  const post = async (/** @type {string} */ part) => {
    if (!Object.values(await askRuns(place, `${path}/${part}`, {}, 'POST')).includes(false)) return;
    throw new Refused(
      `Nothing was done, because the run ${id} has changed since it was shown.`,
      409,
      'CONFLICT',
      false,
    );
  };
  const retry = () => act(() => post('retry').then(() => `The run ${id} was retried.`));
  const decision = (/** @type {keyof typeof DECISIONS} */ part) => {
    const { verb, warning, action, done } = DECISIONS[part];
    const confirmation = { title: `${verb} the run ${id}`, warning, action, done: `The run ${id} ${done}.` };
    return confirmedButton(`${verb} the run …`, confirmation, () => post(part));
  };

  const runView = (/** @type {ShownRun} */ found) => {
    const { state, startedMs, endedMs, parent, error, held, running = [] } = found;
    const { items: steps, hasMore } = journal;
    const waits =
      state === 'running' && held === undefined ? steps.filter((step) => step.state === 'waiting') : [];
    const endMs = steps.reduce(
      (last, step) => Math.max(last, step.endedMs ?? step.startedMs),
      endedMs ?? Date.now(),
    );
    return [
      h('p', { role: 'status' }, h('bdi', null, factsOf(found).join(' · '))),
      parent !== undefined &&
        h(
          'p',
          null,
          'Child of ',
          runLink({ ...place, name: parent.workflow }, parent.id, `${parent.workflow} ${parent.id}`),
        ),
      found.cancelling === true &&
        h(
          'p',
          null,
          'The run was cancelled, but has not undone its steps yet. To skip undoing them, use cordwood workflow cancel --force.',
        ),
      held !== undefined && [
        errorView({ name: 'Held', message: held.reason, stack: held.stack }),
        h(
          'p',
          null,
          `Held since ${moment(held.sinceMs, Date.now())}. The run continues when a worker has compatible code, unless the reason above requires another action.`,
        ),
        place.mayWrite && buttons(decision('resume'), decision('fail')),
      ],
      running.map(({ name, tries, ageMs, worker = 'a worker' }) =>
        h(
          'p',
          null,
          h('strong', null, h('bdi', null, name)),
          ` has been running for ${duration(ageMs)} on `,
          h('bdi', null, worker),
          tries > 1 && `, attempt ${tries}`,
        ),
      ),
      waits.length > 0 &&
        h(
          'p',
          null,
          'Waiting for ',
          h('bdi', null, waits.slice(0, 5).map(awaited).join('; ')),
          waits.length > 5 && `, and ${count(waits.length - 5)} more`,
        ),
      error !== undefined && errorView(error),
      found.input !== undefined && valueView('Input', found.input),
      h('h3', { id: 'steps' }, 'Steps'),
      steps.length === 0 && h('p', { class: 'none' }, 'No steps have been recorded yet.'),
      h(
        'ol',
        { class: 'timeline', 'aria-labelledby': 'steps' },
        steps.map((step) => stepView(place, step, startedMs, endMs)),
      ),
      hasMore && buttons(button(`Next ${STEPS} steps`, moreSteps)),
      found.result !== undefined && valueView('Result', found.result),
      inbox.events.length > 0 && [
        h(
          'h3',
          { id: 'events' },
          `Pending events${inbox.next === null ? '' : `: the first ${inbox.events.length}`}`,
        ),
        h(
          'ul',
          { class: 'timeline', 'aria-labelledby': 'events' },
          inbox.events.map(({ name, sentMs, value }) =>
            h(
              'li',
              null,
              h(
                'p',
                null,
                h('strong', null, h('bdi', null, name)),
                ' ',
                h('small', null, moment(sentMs, Date.now())),
              ),
              value !== null && valueView('Value', value),
            ),
          ),
        ),
      ],
    ];
  };
  const [link, parent] = [
    pageLink('workflows', place, { run: id }),
    { title: place.name, link: pageLink('workflows', place) },
  ];
  const content = () => [
    run !== null && runView(run),
    buttons(
      place.mayWrite && run?.state === 'failed' && button('Retry', retry),
      place.mayWrite &&
        (run?.state === 'running' || run?.state === 'failed') &&
        run.cancelling !== true &&
        decision('cancel'),
      refreshButton(),
    ),
  ];
  openPage({ title: `${place.name}: ${id}`, link, parent }, content, load);
}

/** @param {Omit<RunSummary, 'reason'>} run */
function factsOf({ state, startedMs, endedMs, group, held }) {
  return [
    held === undefined ? state : 'held',
    `started ${moment(startedMs, Date.now())}`,
    ...(endedMs === undefined ? [] : [`took ${duration(endedMs - startedMs)}`]),
    ...(group === undefined ? [] : [`group ${group}`]),
  ];
}

/** @param {StepInfo} step one that waits */
function awaited({ kind, name, events = [], child, untilMs }) {
  const at = untilMs === undefined ? '' : moment(untilMs, Date.now());
  if (kind === 'event') return `the event ${events.join(' or ')}${at === '' ? '' : `, until ${at}`}`;
  if (kind === 'child') return `the child run ${child?.id}`;
  return kind === 'sleep' ? `the end of ${name}, ${at}` : `the next attempt of ${name}, ${at}`;
}

/**
 * @param {Place} place
 * @param {StepInfo} step
 * @param {number} fromMs the time that the timeline covers
 * @param {number} toMs
 */
function stepView(place, step, fromMs, toMs) {
  const { name, kind, state, startedMs, endedMs, tries = 1, event, child, winner, error, value } = step;
  const share = (/** @type {number} */ ms) =>
    Math.min(100, Math.max(0, (100 * (ms - fromMs)) / (toMs - fromMs || 1)));
  const [left, right] = [share(startedMs), share(endedMs ?? (state === 'waiting' ? toMs : startedMs))];
  const facts = [
    kind,
    state === 'waiting' ? `waiting for ${awaited(step)}` : state === 'timedOut' ? 'timed out' : state,
    moment(startedMs, Date.now()),
    endedMs !== undefined && duration(endedMs - startedMs),
    tries > 1 && counted(tries, 'attempt'),
    event !== undefined && event !== name && `received ${event}`,
    winner !== undefined && `won by ${winner}`,
  ];
  return h(
    'li',
    { key: `${kind}/${step.count}/${name}`, class: state },
    h(
      'p',
      null,
      h('strong', null, h('bdi', null, name)),
      step.count > 0 && ` (${count(step.count + 1)})`,
      child !== undefined && [' → ', runLink({ ...place, name: child.workflow }, child.id)],
    ),
    h(
      'div',
      { class: 'span', 'aria-hidden': 'true' },
      h('span', { style: { marginLeft: `min(${left}%, 100% - 3px)`, width: `${right - left}%` } }),
    ),
    h('small', null, h('bdi', null, facts.filter((fact) => fact !== false).join(' · '))),
    error !== undefined && errorView(error, state === 'done'),
    value !== undefined && value !== null && valueView(kind === 'event' ? 'Value' : 'Result', value),
  );
}

/**
 * @param {RunFailure} failure
 * @param {boolean} isPast whether a later attempt has succeeded
 */
function errorView({ name, message, stack, step }, isPast = false) {
  const where = isPast ? 'Earlier attempt: ' : step === undefined ? '' : `In ${step}: `;
  const text = h('bdi', { class: isPast ? 'small' : 'fault' }, `${where}${name}: ${message}`);
  if (stack === undefined) return h('p', null, text);
  return h(
    'details',
    null,
    h('summary', null, text),
    h('pre', { tabindex: '0', 'aria-label': 'Stack trace' }, stack.replace(/^ +/gm, '')),
  );
}

/**
 * @param {string} title
 * @param {unknown} value
 */
function valueView(title, value) {
  const json = JSON.stringify(value);
  if (json.length <= SHORT)
    return h('p', null, h('small', null, `${title}: `), h('code', null, h('bdi', null, json)));
  return h(
    'details',
    { open: json.length <= 10 * SHORT },
    h('summary', null, title),
    textView(indented(json), title),
  );
}
