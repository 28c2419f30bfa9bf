// @shares-process
import t from '../../support/tap.ts';
import { ReportSender, type ReportSenderDeps } from '../../../lib/node/6-maintenance/report-sender.ts';
import { ManualRuntime } from '../support/snapshot-rig.ts';

const TIMEOUT_MS = 1000;

/** Reports of node 1 of three. `refuses`: peers whose queue is full. */
function reportsOf(connected: ReadonlySet<number>, refuses: ReadonlySet<number>) {
  const sent: number[] = [];
  const runtime = new ManualRuntime();
  const node = {
    connected,
    answers: { lastIndex: 0, lastSum: 0 },
    core: { quarantined: false, config: { members: [{ id: 1 }, { id: 2 }, { id: 3 }] } },
    options: { id: 1, electionTimeoutMs: TIMEOUT_MS, runtime },
    space: { freeBytes: 1 << 30, low: false, full: false },
    memory: { full: false },
    health: { unwell: false },
    reports: { ownIdentities: 0 },
    transport: {
      send: (peer: number) => {
        if (refuses.has(peer) || !connected.has(peer)) return false;
        sent.push(peer);
        return true;
      },
    },
  };
  const reports = new ReportSender(node as unknown as ReportSenderDeps);
  const look = (now: number) => {
    runtime.advance(now - runtime.now());
    reports.sendIfDue(now);
    return sent.splice(0);
  };
  return { look, node, reports };
}

t.test('reports are sent once a minute, and at once after a change', async (t) => {
  const { look, node } = reportsOf(new Set([2, 3]), new Set());
  t.strictSame(look(0), [2, 3]);
  for (let now = TIMEOUT_MS; now < 60 * TIMEOUT_MS; now += TIMEOUT_MS) t.strictSame(look(now), []);
  t.strictSame(look(60 * TIMEOUT_MS), [2, 3]);
  node.space.low = true;
  t.strictSame(look(61 * TIMEOUT_MS), [2, 3]);
  node.space.low = false;
  node.space.freeBytes += 1 << 30;
  t.strictSame(look(62 * TIMEOUT_MS), [2, 3]);
  t.strictSame(look(63 * TIMEOUT_MS), []);
  node.health.unwell = true;
  t.strictSame(look(64 * TIMEOUT_MS), [2, 3]);
  t.strictSame(look(65 * TIMEOUT_MS), []);
  node.health.unwell = false;
  t.strictSame(look(66 * TIMEOUT_MS), [2, 3]);
});

t.test('a peer that has become a member gets a report, although it connected as a stranger', async (t) => {
  const { look, node } = reportsOf(new Set([2, 3]), new Set());
  node.core.config = { members: [{ id: 1 }, { id: 2 }] };
  t.strictSame(look(0), [2]);
  node.core.config = { members: [{ id: 1 }, { id: 2 }, { id: 3 }] };
  t.strictSame(look(TIMEOUT_MS), [2, 3]);
  t.strictSame(look(2 * TIMEOUT_MS), []);
});

t.test('a report that did not fit into a queue is sent again, but not to disconnected nodes', async (t) => {
  const full = new Set([3]);
  const { look } = reportsOf(new Set([2, 3]), full);
  t.strictSame(look(0), [2]);
  full.clear();
  t.strictSame(look(TIMEOUT_MS), [2, 3]);
  t.strictSame(look(2 * TIMEOUT_MS), []);

  const { look: lookAlone } = reportsOf(new Set([2]), new Set());
  t.strictSame(lookAlone(0), [2]);
  t.strictSame(lookAlone(TIMEOUT_MS), []);
});

t.test('identities that the server has read are reported in the next turn', async (t) => {
  const { look, node, reports } = reportsOf(new Set([2, 3]), new Set());
  look(0);
  t.notOk(reports.isUrgent);
  node.reports.ownIdentities = 7;
  t.ok(reports.isUrgent);
  reports.send();
  t.notOk(reports.isUrgent);
});

t.test('the beginning and the end of a quarantine are each reported once', async (t) => {
  const { look, node, reports } = reportsOf(new Set([2, 3]), new Set());
  look(0);
  for (const quarantined of [true, false]) {
    t.notOk(reports.isUrgent);
    node.core.quarantined = quarantined;
    t.ok(reports.isUrgent);
    reports.send();
  }
  t.notOk(reports.isUrgent);
});
