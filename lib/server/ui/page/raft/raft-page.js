import { ask, messageOf, Refused } from '../api.js';
import { h } from '../element.js';
import { time } from '../format.js';
import { pageOf } from '../nodes.js';
import { openPage, updatePage } from '../page.js';
import { panels } from '../panels.js';
import { Pile } from '../stacks/pile.js';
import { clearStackForm, enteredName, stackForm } from '../stacks/stack-form.js';
import { button, faultView } from '../widgets.js';
import { guideView, summaryView, timelineView } from './explanations.js';
import { legendView, logGridView, logsIn, SHOWN_ENTRIES } from './log-grid.js';
import { LogPoller } from './log-poller.js';

/** @import { LogReport } from '../../../../../protocol/client/log-report.ts' */
/** @import { Session } from '../login.js' */

export const RAFT_LINK = '#raft';
const FORM_ID = 'raft-stack';
const POLL_MS = 500;
const TIMEOUT_MS = 4_000;

/** @type {ReturnType<typeof setInterval> | undefined} */
let timer;

/** @param {Session} session */
export function mayReadLog({ rights, isMounted, raftLog }) {
  return rights.includes('admin') && rights.includes('read') && (isMounted !== true || raftLog === true);
}

/**
 * Opens the Raft page. It polls the nodes only while it is visible.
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
  const poller = new LogPoller((id) =>
    loadLog(id).catch((error) => ({
      id,
      state: /** @type {const} */ ('unreachable'),
      problem: messageOf(error),
    })),
  );
  /** @type {LogReport[]} */
  let shown = [];
  /** @type {number[]} */
  let members = [];
  /** @type {string | null} */
  let fault = null;
  let isFrozen = false;
  let shownMs = 0;
  let ownId = 0;
  let isPolling = false;

  clearStackForm();
  const hasStacks = panels.some(({ path }) => path === 'stacks');
  const pile = new Pile(true, updatePage);
  const logsView = () => [
    h(
      'div',
      { class: 'title' },
      h('h2', { id: 'raft-logs' }, 'Logs'),
      isFrozen && h('p', { class: 'raft-frozen', role: 'status' }, `Frozen at ${time(shownMs)}`),
      button(isFrozen ? 'Resume updates' : 'Freeze view', toggleFrozen),
    ),
    logGridView(shown),
    legendView(),
  ];
  const onWrite = () => document.querySelector('.raft-grid tbody tr')?.scrollIntoView({ block: 'nearest' });
  // The form keeps its place among the elements, so that an update takes neither its focus nor its text.
  openPage(place, () =>
    h(
      'div',
      { id: 'raft' },
      h(
        'div',
        null,
        faultView(fault),
        shown.length > 0 &&
          (fault === null ? summaryView(shown) : session.isMounted !== true && otherPagesView(shown, ownId)),
      ),
      h(
        'div',
        { class: 'raft-live' },
        hasStacks &&
          h('aside', null, h('h2', null, 'Stack'), stackForm(FORM_ID, pile, { isFrozen, onWrite })),
        h('div', null, shown.length > 0 && logsView()),
      ),
      shown.length > 0 && h('div', { class: 'raft-columns' }, timelineView(shown), guideView()),
    ),
  );

  function toggleFrozen() {
    isFrozen = !isFrozen;
    updatePage();
  }

  async function poll() {
    if (isPolling) return;
    isPolling = true;
    try {
      const own = await loadLog();
      ownId = own.id;
      if (own.state === 'up') members = [own, ...own.peers].map(({ id }) => id).sort((a, b) => a - b);
      if (!isFrozen) pile.follow(enteredName(FORM_ID), own.state === 'up' ? own : null);
      const reports = await poller.poll(own, members);
      if (isFrozen) return;
      shown = reports;
      shownMs = Date.now();
      fault = null;
    } catch (error) {
      if (isFrozen) return;
      fault = messageOf(error);
      pile.follow(enteredName(FORM_ID), null);
      if (error instanceof Refused && [401, 403].includes(error.status)) shown = [];
      else fault += ' This view is out of date: open the dashboard of another node.';
    } finally {
      isPolling = false;
      updatePage();
    }
  }

  timer = setInterval(() => {
    if (document.getElementById('raft') === null) clearInterval(timer);
    else if (!document.hidden && !isFrozen) void poll();
  }, POLL_MS);
  void poll();
}

/**
 * @param {number} [id] By default, the node that serves this page.
 * @returns {Promise<LogReport>}
 */
function loadLog(id) {
  const node = id === undefined ? '' : `&node=${id}`;
  return ask(`v1/admin/log?limit=${SHOWN_ENTRIES}${node}`, { timeoutMs: TIMEOUT_MS });
}

/**
 * Links to this page on each node, for when the node that served it has stopped.
 *
 * @param {readonly LogReport[]} reports
 * @param {number} ownId
 */
function otherPagesView(reports, ownId) {
  const peers = logsIn(reports).flatMap((log) => log.peers);
  const identity = logsIn(reports).find(({ id }) => id === ownId)?.clusterIdentity;
  const links = reports.map(({ id }) => {
    const page = pageOf(peers.find((peer) => peer.id === id) ?? { clientAddress: null }, identity);
    return id !== ownId && page !== null && h('a', { href: page + RAFT_LINK }, `Node ${id}`);
  });
  return h('p', { class: 'others' }, links);
}
