import { ask } from '../../server/ui/page/api.js';
import { h } from '../../server/ui/page/element.js';
import { count, counted, duration, indented, moment } from '../../server/ui/page/format.js';
import { openPage, pageLink } from '../../server/ui/page/page.js';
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
const RUNS = 20;
const STEPS = 100;
/** A value up to this length stays on one line, and one ten times as long is unfolded. */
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
  /** @type {{ readonly runs: readonly RunSummary[], readonly next: string | null } | null} */
  let page = null;
  const load = async (state = shown, /** @type {string | null} */ after = null) => {
    const part = state === 'held' ? state : 'runs';
    const query = {
      limit: String(RUNS),
      ...(part === 'runs' && state !== '' && { state }),
      ...(after !== null && { after }),
    };
    const { runs, next } = await askRuns(place, part, query);
    page = { runs: after === null ? runs : [...(page?.runs ?? []), ...runs], next };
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
          run.reason !== undefined && [': ', h('bdi', null, run.reason)],
          run.held !== undefined && [': ', h('bdi', null, run.held.reason)],
        ),
        h('small', null, h('bdi', null, factsOf(run).join(' · '))),
      ),
    );
  const attempt = openPage({ title: place.name, link: pageLink('workflows', place) }, () => [
    h(
      'div',
      { class: 'buttons runs', role: 'group', 'aria-label': 'State' },
      STATES.map(([state, text]) =>
        button(text, () => attempt(() => load(state)), {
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
    page?.runs.length === 0 && h('p', { role: 'status' }, 'No runs were found.'),
    page !== null &&
      page.runs.length > 0 &&
      h('ul', { class: 'names jobs', 'aria-label': 'Runs' }, page.runs.map(runView)),
    buttons(
      page !== null &&
        page.next !== null &&
        button(`Next ${RUNS}`, () => attempt(() => load(shown, page?.next))),
      button('Refresh', () => attempt(load)),
    ),
  ]);
  void attempt(load);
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
  /** @type {{ readonly steps: readonly StepInfo[], readonly next: string | null }} */
  let journal = { steps: [], next: null };
  /** @type {{ readonly events: RunDetails['events'], readonly next: string | null }} */
  let inbox = { events: [], next: null };
  let isDoomed = false;
  let isDeciding = false;
  const load = async () => {
    const query = { limit: String(STEPS) };
    [run, journal, inbox] = await Promise.all([
      askRuns(place, path),
      askRuns(place, `${path}/steps`, query),
      askRuns(place, `${path}/events`, query),
    ]);
    isDoomed = isDeciding = false;
  };
  const moreSteps = async () => {
    const { steps, next } = await askRuns(place, `${path}/steps`, {
      limit: String(STEPS),
      after: journal.next ?? '',
    });
    journal = { steps: [...journal.steps, ...steps], next };
  };
  const change = (/** @type {string} */ action) => () =>
    attempt(() => askRuns(place, `${path}/${action}`, {}, 'POST').then(load));

  const runView = (/** @type {ShownRun} */ found) => {
    const { state, startedMs, endedMs, parent, error, held, running = [] } = found;
    const { steps, next } = journal;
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
        // Either choice can repeat or undo work, so it takes two clicks.
        place.mayWrite &&
          (isDeciding
            ? buttons(
                // A double click lands here.
                button('Leave the run held for now', () => attempt(async () => void (isDeciding = false))),
                button('Resume, although steps may run again', change('resume'), { class: 'danger' }),
                button('Fail the run', change('fail'), { class: 'danger' }),
              )
            : buttons(button('Resume or fail …', () => attempt(async () => void (isDeciding = true))))),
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
      next !== null && buttons(button(`Next ${STEPS} steps`, () => attempt(moreSteps))),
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
  const attempt = openPage({ title: `${place.name}: ${id}`, link, parent }, () => [
    run !== null && runView(run),
    buttons(
      place.mayWrite && run?.state === 'failed' && button('Retry', change('retry')),
      // A run cannot be brought back, so this takes two clicks.
      place.mayWrite &&
        (run?.state === 'running' || run?.state === 'failed') &&
        run.cancelling !== true &&
        (isDoomed
          ? button('Cancel the run permanently', change('cancel'), { class: 'danger' })
          : button('Cancel the run …', () => attempt(async () => void (isDoomed = true)))),
      button('Refresh', () => attempt(load)),
    ),
  ]);
  void attempt(load);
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
    h('pre', { tabindex: '0', 'aria-label': title }, indented(json)),
  );
}
