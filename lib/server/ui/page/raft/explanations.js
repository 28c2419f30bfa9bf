import { h } from '../element.js';
import { moment, nodeList } from '../format.js';
import { isSuperseded, logsIn, termBadge } from './log-grid.js';

/** @import { LogReport } from '../../../../../protocol/client/log-report.ts' */

const RECENT_EVENTS = 12;
const MAX_EVENTS = 100;

const GUIDE = [
  [
    'Terms and votes',
    'Each election starts a new term, shown in a new colour. A node votes at most once per term, so a term has at most one leader.',
  ],
  [
    'Stored',
    'The leader appends commands to its log and sends them to the followers. An entry that is only stored can still be overwritten.',
  ],
  [
    'Committed',
    'When a quorum, normally a majority, has stored an entry of the current term, that entry and all earlier entries are permanent.',
  ],
  [
    'Applied',
    'Every node executes the committed entries in order, and so reaches the same state. Only then does the client get its result.',
  ],
  [
    'Pre-candidate',
    'A node without a leader first asks whether it could win an election. An isolated node cannot, so its term does not increase.',
  ],
  [
    'Other entries',
    'A new leader appends a no-op to commit earlier entries. Sessions make a retried command run once. Clock ticks fire timers.',
  ],
];

/**
 * Describes the current situation in a few sentences.
 *
 * @param {readonly LogReport[]} reports
 */
export function summaryView(reports) {
  const logs = logsIn(reports);
  const [leader, ...deposed] = logs.filter(({ role }) => role === 'leader').sort((a, b) => b.term - a.term);
  const diverged = logs
    .filter(({ entries }) => entries.some((entry) => isSuperseded(entry, logs)))
    .map(({ id }) => id);
  return h(
    'p',
    { class: 'raft-summary' },
    leader === undefined
      ? [h('b', null, 'No responding node is the leader.'), ' Writes wait until a quorum has elected one.']
      : h('b', null, `Node ${leader.id} is the leader of term ${leader.term}.`),
    deposed.map(
      ({ id, term }) =>
        ` Node ${id} still acts as the leader of term ${term}, but cannot commit new entries.`,
    ),
    diverged.length > 0 &&
      ` Uncommitted entries on ${nodeList(diverged)} conflict with the committed log, and will be overwritten.`,
  );
}

/** @param {readonly LogReport[]} reports */
export function timelineView(reports) {
  const rows = logsIn(reports)
    .flatMap(({ events }) => events)
    .sort((a, b) => a.time - b.time)
    .slice(-MAX_EVENTS)
    .reverse()
    .map(({ time, kind, term, text }) =>
      h(
        'li',
        { class: kind },
        h('time', { datetime: new Date(time).toISOString() }, moment(time, Date.now())),
        termBadge(term),
        h('span', null, text),
      ),
    );
  const list = (/** @type {typeof rows} */ items) => h('ol', { class: 'raft-timeline' }, items);
  return h(
    'div',
    null,
    h('h2', null, 'Timeline'),
    list(rows.slice(0, RECENT_EVENTS)),
    rows.length > RECENT_EVENTS &&
      h('details', null, h('summary', null, 'Earlier events'), list(rows.slice(RECENT_EVENTS))),
  );
}

export function guideView() {
  return h(
    'div',
    { class: 'raft-guide' },
    h('h2', null, 'How to read this page'),
    GUIDE.map(([name, text]) => h('p', null, h('b', null, name, '. '), text)),
  );
}
