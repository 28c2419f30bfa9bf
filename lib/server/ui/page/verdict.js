import { h } from './element.js';
import { duration, moment } from './format.js';
import { button } from './widgets.js';

/** @import { Overview, OverviewFinding } from '../../overview/overview.ts' */

/** A word and a symbol for each level, so that the page does not depend on colours. */
export const LEVELS = {
  ok: { symbol: '✓', word: 'Healthy' },
  info: { symbol: 'i', word: 'Note' },
  warning: { symbol: '!', word: 'Warning' },
  problem: { symbol: '✕', word: 'Problem' },
  unknown: { symbol: '?', word: 'Unknown' },
};

const COPIED = 'Copied';

/**
 * The command that was copied last. Each update of the page renders its confirmation again.
 *
 * @type {string | null}
 */
let copiedCommand = null;

/** @param {keyof typeof LEVELS} level */
export function symbolOf(level) {
  return h('span', { class: `symbol ${level}`, 'aria-hidden': 'true' }, LEVELS[level].symbol);
}

/**
 * The state of the cluster in one sentence.
 *
 * @param {Overview} overview
 */
export function verdictView({ health: { level, sentence, canWrite, canRead, since }, time }) {
  const facts = [
    canWrite ? 'Writes available' : 'Writes unavailable',
    canRead ? 'reads available' : 'reads unavailable on this node',
    since !== null && `since ${moment(since, time)}`,
  ];
  return [
    h('p', { class: 'word' }, symbolOf(level), LEVELS[level].word),
    h('h1', null, sentence),
    level !== 'ok' && h('p', { class: 'facts' }, facts.filter(Boolean).join(' · ')),
  ];
}

/**
 * The message while no data arrives. The page must not look current then.
 *
 * @param {number} node
 * @param {number} heardMs
 * @param {readonly { id: number, link: string }[]} others
 */
export function silenceView(node, heardMs, others) {
  const ago = duration(Math.floor((Date.now() - heardMs) / 1_000) * 1_000);
  return [
    h('p', { class: 'word' }, symbolOf('unknown'), LEVELS.unknown.word),
    h('h1', null, `No response from node ${node} since ${moment(heardMs, Date.now())}`),
    h(
      'p',
      { class: 'facts', 'aria-live': 'off' },
      `Last update: ${ago} ago. This page reconnects automatically.`,
    ),
    others.length > 0 &&
      h(
        'nav',
        { class: 'others', 'aria-label': 'Other nodes' },
        'Open the dashboard of another node: ',
        others.map(({ id, link }) => h('a', { key: id, href: link }, `node ${id}`)),
      ),
  ];
}

/**
 * The problems and their solutions.
 *
 * @param {Overview} overview
 */
export function findingsView(overview) {
  // The list of queues shows these.
  const findings = overview.findings.filter(({ code }) => !/^(QUEUE|SCHEDULE)_/.test(code));
  const important = findings.filter(({ level }) => level !== 'info');
  const notes = findings.filter(({ level }) => level === 'info');
  return [
    important.length > 0 && h('h2', null, 'What to do'),
    important.length > 0 && h('ul', { class: 'findings' }, important.map(findingView)),
    notes.length > 0 &&
      h(
        'details',
        // Without a key, the notes would be created again, closed, whenever the list above them appears or disappears.
        { key: 'notes', class: 'notes' },
        h('summary', null, notes.length === 1 ? '1 note' : `${notes.length} notes`),
        h('ul', { class: 'findings' }, notes.map(findingView)),
      ),
  ];
}

/** @param {OverviewFinding} finding */
function findingView({ level, code, node, about, message, since, steps, command }) {
  const where =
    about === undefined ? `Reported by node ${node}` : `Reported by node ${node} about node ${about}`;
  return h(
    'li',
    { key: `${code} ${node} ${about ?? ''}` },
    symbolOf(level),
    h(
      'div',
      null,
      h('p', null, h('strong', null, `${LEVELS[level].word}: `), message),
      h(
        'p',
        { class: 'small' },
        where,
        since !== null && `, since ${moment(since, Date.now())}`,
        ' · ',
        h('code', null, code),
      ),
      steps.length > 0 &&
        h(
          'ol',
          null,
          steps.map((step) => h('li', null, step)),
        ),
      command !== undefined && commandView(command),
    ),
  );
}

/** @param {string} command */
function commandView(command) {
  const status = h('span', { role: 'status', class: 'small' }, command === copiedCommand && COPIED);
  return h('div', { class: 'command' }, h('code', null, command), button('Copy', copy), status);
}

/**
 * Copies the text before a button. Also selects it, so that people can copy it themselves if the browser does not.
 *
 * @param {MouseEvent} event
 */
function copy({ currentTarget }) {
  const { previousElementSibling: text, nextElementSibling: status } = /** @type {Element} */ (currentTarget);
  getSelection()?.selectAllChildren(/** @type {Element} */ (text));
  // The newer interface exists only on encrypted pages, but commands are needed most before TLS is set up.
  document.execCommand('copy');
  copiedCommand = text?.textContent ?? null;
  status?.replaceChildren(COPIED);
}
