import { ask, messageOf, Refused } from '../api.js';
import { h } from '../element.js';
import { pageOf } from '../nodes.js';
import { openPage } from '../page.js';
import { button, faultView } from '../widgets.js';
import { guideView, summaryView, timelineView } from './explanations.js';
import { legendView, logGridView, logsIn, SHOWN_ENTRIES } from './log-grid.js';

/** @import { LogReport } from '../../../../../protocol/client/log-report.ts' */
/** @import { Session } from '../login.js' */

export const RAFT_LINK = '#raft';
const POLL_MS = 500;
const TIMEOUT_MS = 4_000;
/** Stands for the node that serves this page. */
const OWN_NODE = 0;

/** @type {ReturnType<typeof setInterval> | undefined} */
let timer;

/** @param {Session} session */
export function mayReadLog({ rights, isMounted, raftLog }) {
  return rights.includes('admin') && rights.includes('read') && (isMounted !== true || raftLog === true);
}

/**
 * Opens the Raft page. It polls each node separately, so that a paused node delays no other, and only while it is visible.
 *
 * @param {Session} session
 */
export function openRaftPage(session) {
  const place = { title: 'Raft', link: RAFT_LINK };
  clearInterval(timer);
  if (!mayReadLog(session)) {
    const needed =
      session.isMounted === true
        ? 'the option raftLog of createDashboard'
        : 'the permissions "admin" and "read"';
    openPage(place, () =>
      h('p', null, `The log contains the data of all users, so this page requires ${needed}.`),
    );
    return;
  }
  /** @type {Map<number, LogReport>} */
  const reports = new Map();
  /** @type {Set<number>} */
  const pending = new Set();
  /** @type {number[]} */
  let members = [];
  /** @type {string | null} */
  let fault = null;
  let isFrozen = false;

  const run = openPage(place, () => {
    const shown = members.map(
      (id) => reports.get(id) ?? { id, state: /** @type {const} */ ('silent'), problem: 'loading …' },
    );
    return h(
      'div',
      { id: 'raft' },
      faultView(fault),
      shown.length > 0 && [
        fault === null ? summaryView(shown) : session.isMounted !== true && otherPagesView(shown),
        h(
          'div',
          { class: 'title' },
          h('h2', { id: 'raft-logs' }, 'Logs'),
          legendView(),
          button(isFrozen ? 'Resume updates' : 'Freeze view', toggleFrozen),
        ),
        logGridView(shown),
        h('div', { class: 'raft-columns' }, timelineView(shown), guideView()),
      ],
    );
  });
  const redraw = () => void run(() => Promise.resolve());

  function toggleFrozen() {
    isFrozen = !isFrozen;
    redraw();
  }

  /** @param {number} id */
  async function load(id) {
    if (pending.has(id)) return;
    pending.add(id);
    try {
      const path = `v1/admin/log?limit=${SHOWN_ENTRIES}${id === OWN_NODE ? '' : `&node=${id}`}`;
      /** @type {LogReport} */
      const report = await ask(path, { timeoutMs: TIMEOUT_MS });
      if (isFrozen) return;
      reports.set(report.id, report);
      if (id === OWN_NODE && report.state === 'up') {
        fault = null;
        members = [report, ...report.peers].map((member) => member.id).sort((a, b) => a - b);
        for (const peer of report.peers) void load(peer.id);
      }
    } catch (error) {
      if (isFrozen) return;
      const problem = messageOf(error);
      if (error instanceof Refused && [401, 403].includes(error.status)) {
        members = [];
        fault = problem;
      } else if (id === OWN_NODE)
        fault = `${problem} This view is out of date: open the dashboard of another node.`;
      else reports.set(id, { id, state: 'unreachable', problem });
    } finally {
      pending.delete(id);
      redraw();
    }
  }

  timer = setInterval(() => {
    if (document.getElementById('raft') === null) clearInterval(timer);
    else if (!document.hidden && !isFrozen) void load(OWN_NODE);
  }, POLL_MS);
  void load(OWN_NODE);
}

/**
 * Links to this page on each node, for when the node that served it has stopped.
 *
 * @param {readonly LogReport[]} reports
 */
function otherPagesView(reports) {
  const peers = logsIn(reports).flatMap((log) => log.peers);
  const links = reports.map(({ id }) => {
    const page = pageOf(peers.find((peer) => peer.id === id) ?? { clientAddress: null });
    return page !== null && h('a', { href: page + RAFT_LINK }, `Node ${id}`);
  });
  return h('p', { class: 'others' }, links);
}
