import { h } from './element.js';
import { bytes, count, counted, day, duration, nodeList } from './format.js';
import { symbolOf } from './verdict.js';
import { button, cardTable, cell } from './widgets.js';

/** @import { Overview, OverviewNode } from '../../overview/overview.ts' */

/** @type {Readonly<Record<string, string>>} */
const ROLES = { preCandidate: 'Pre-candidate', candidate: 'Candidate' };

/**
 * The members of the cluster.
 *
 * @param {Overview} overview
 * @param {((id: number | null) => void) | null} change opens the dialog for changing a node, or for adding one (null);
 * null if changes are not allowed
 */
export function nodesView(overview, change) {
  const { nodes, mayFail, cluster } = overview;
  const hasTls = nodes.some(({ certificateUntil }) => certificateUntil !== null);
  const head = (/** @type {import('./element.js').Content} */ title) => h('th', { scope: 'col' }, title);
  const heads = [
    ['Node', 'Role', 'Reachable from'].map(head),
    ['Lag (entries)', 'Disk'].map((title) => h('th', { scope: 'col', class: 'number' }, title)),
    head('Version'),
    hasTls && head('Certificate'),
    head('Last contact'),
    change !== null && head(unseen('Actions')),
  ];
  const rows = nodes.map((node) => rowOf(node, overview, hasTls, change));
  return [
    h(
      'div',
      { class: 'title' },
      h('h2', { id: 'nodes-title' }, 'Nodes'),
      h('p', null, cluster.changing ? 'A membership change is in progress.' : sentence(mayFail.text)),
      change !== null && button('Add a node …', () => change(null)),
    ),
    cardTable('nodes-title', heads, rows),
    needsView(overview),
  ];
}

/**
 * The number of voters that a write, an election and a read need. An operator can change it.
 *
 * @param {Overview} overview
 */
function needsView({ quorum: { copies, zones, votes, answers }, nodes, merged, backup }) {
  const voters = nodes.filter(({ voter }) => voter).length;
  if (voters === 0) return null;
  /** @type {readonly (readonly [what: string, needs: string])[]} */
  const needs = [
    [
      'Write quorum:',
      `${copies === 1 ? '1 copy' : `${copies} copies`}${zones === 1 ? '' : ` in ${zones} zones`}`,
    ],
    ['Election quorum:', `${votes} of ${counted(voters, 'vote')}`],
    ['Read quorum:', counted(answers, 'node')],
    ...(merged === undefined ? [] : [mergedFact(merged)]),
    ...(backup === undefined ? [] : [/** @type {const} */ (['Backup:', backup.state])]),
  ];
  return h(
    'ul',
    { class: 'needs', 'aria-label': 'Quorums and replication' },
    needs.map(([what, text]) => h('li', { key: what }, `${what} `, h('strong', null, text))),
  );
}

/**
 * The amount of CRDT data, and whether all nodes have the same. It needs no other node.
 *
 * @param {NonNullable<Overview['merged']>} merged
 * @returns {readonly [what: string, text: string]}
 */
function mergedFact({ names, canWrite, apart }) {
  const where = apart.length === 0 ? 'in sync on all nodes' : `not in sync with ${nodeList(apart)}`;
  return ['CRDTs:', `${counted(names, 'name')}, ${canWrite ? where : `read-only on this node, ${where}`}`];
}

/**
 * @param {OverviewNode} node
 * @param {Overview} overview
 * @param {boolean} hasTls
 * @param {((id: number | null) => void) | null} change
 */
function rowOf(node, overview, hasTls, change) {
  const { id, address, clientAddress } = node;
  const link = pageOf(node, overview.cluster.identity);
  const isSelf = id === overview.node;
  return h(
    'tr',
    { key: id, class: !node.reachable && 'lost' },
    h(
      'th',
      { scope: 'row' },
      isSelf || link === null ? `Node ${id}` : h('a', { href: link }, `Node ${id}`),
      h('small', null, isSelf ? 'this node' : (clientAddress ?? address)),
      node.zone !== null && h('small', null, `zone ${node.zone}`),
    ),
    cell('Role', roleOf(node, overview), node.quarantine !== null && h('small', null, node.quarantine)),
    cell('Reachable from', reachedBy(node, overview)),
    cell(
      'Lag (entries)',
      node.behindEntries === null ? '–' : count(node.behindEntries),
      // The figures arrive once a second, so smaller values mean nothing.
      node.behindMs !== null && node.behindMs > 1_000 && h('small', null, duration(node.behindMs)),
      (node.backlogMs ?? 0) >= 1_000 &&
        h('small', null, `needs ${duration(node.backlogMs ?? 0)} to catch up`),
    ),
    cell(
      'Disk',
      node.diskFreeBytes === null ? '–' : `${bytes(node.diskFreeBytes)} free`,
      node.diskUsedBytes !== null && h('small', null, `${bytes(node.diskUsedBytes)} used`),
      ...(node.paging === undefined ? [] : pagingOf(node.paging)),
    ),
    cell('Version', node.version ?? '–'),
    hasTls && cell('Certificate', certificateOf(node, overview)),
    cell('Last contact', isSelf ? 'now' : heard(node.heardMs)),
    change !== null &&
      h(
        'td',
        { class: 'change' },
        button(['Change', unseen(` node ${id}`), ' …'], () => change(id), { class: 'plain' }),
      ),
  );
}

/**
 * @param {OverviewNode} node
 * @param {Overview} overview
 */
function roleOf({ id, role, voter, reachable, quarantine }, { cluster, findings }) {
  if (findings.some(({ code, node }) => code === 'NODE_REMOVED' && node === id))
    return [symbolOf('problem'), 'Removed'];
  if (quarantine !== null) return [symbolOf('problem'), 'Quarantined'];
  if (!reachable) return [symbolOf('problem'), 'Unreachable'];
  if (id === cluster.leader) return h('strong', null, 'Leader');
  return voter ? (ROLES[role ?? ''] ?? 'Follower') : 'Learner (non-voting)';
}

/**
 * Names the nodes that reach this one. If no node does, this one does not reach any other, either, and is itself the
 * cause.
 *
 * @param {OverviewNode} node
 * @param {Overview} overview
 */
function reachedBy({ id, reachedBy: ids }, { nodes }) {
  if (nodes.length === 1) return '–';
  if (ids.length === 0) return [symbolOf('problem'), 'no node'];
  const missing = nodes.filter(
    (other) => other.id !== id && other.reachedBy.length > 0 && !ids.includes(other.id),
  );
  if (missing.length === 0) return ids.length === nodes.length - 1 ? 'all nodes' : nodeList(ids);
  return [symbolOf('warning'), `not from ${nodeList(missing.map((other) => other.id))}`];
}

/**
 * @param {OverviewNode} node
 * @param {Overview} overview
 */
function certificateOf({ id, certificateUntil }, { findings, time }) {
  if (certificateUntil === null) return '–';
  const level = findings.find(({ code, node }) => code === 'CERT_EXPIRES' && node === id)?.level;
  return [
    level !== undefined && symbolOf(level),
    certificateUntil < time ? 'expired' : `expires ${day(certificateUntil)}`,
  ];
}

/** @param {number | null} ms */
function heard(ms) {
  if (ms === null) return 'never';
  return ms < 2_000 ? 'now' : `${duration(ms)} ago`;
}

/**
 * The address of another node's dashboard; null if it is not known.
 *
 * @param {Pick<OverviewNode, 'clientAddress'>} node
 * @param {string | undefined} identity the cluster's identity, which that node checks
 */
export function pageOf({ clientAddress }, identity) {
  const query = identity === undefined ? '' : `?cluster=${encodeURIComponent(identity)}`;
  const address = `${location.protocol}//${clientAddress ?? ''}/ui/${query}`;
  // The node itself has announced this address, so it may be invalid.
  return clientAddress !== null && URL.canParse(address) ? new URL(address).href : null;
}

/** @param {string} text */
function unseen(text) {
  return h('span', { class: 'unseen' }, text);
}

/** @param {string} text */
function sentence(text) {
  return `${text.charAt(0).toUpperCase()}${text.slice(1)}.`;
}

/** @param {{ pagedBytes: number, cacheBytes: number, cacheMisses: number }} paging */
function pagingOf({ pagedBytes, cacheBytes, cacheMisses }) {
  const lines = [
    `${bytes(pagedBytes)} paged`,
    `${bytes(cacheBytes)} cached`,
    `${count(cacheMisses)} cache misses`,
  ];
  return lines.map((line) => h('small', null, line));
}
