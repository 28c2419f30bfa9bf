// @shares-process
// How nodes describe themselves to each other: who is asked, and when something is sent.
import t from '../../../support/tap.ts';
import { EventLog } from '../../../../lib/node/1-sensors/telemetry/event-log.ts';
import { Summaries, type SummariesDeps } from '../../../../lib/node/1-sensors/telemetry/summaries.ts';
import { PeerKind } from '../../../../protocol/constants.ts';
import { peerFrame, peerFrameKind } from '../../../../protocol/peer/peer-frame.ts';
import {
  decodeSummary,
  decodeWatch,
  encodeSummary,
  encodeSummaryBody,
  type NodeSummary,
  type Watch,
} from '../../../../protocol/peer/peer-summary.ts';
import { ManualRuntime } from '../../support/snapshot-rig.ts';

const summary: NodeSummary = {
  id: 1,
  role: 'follower',
  term: 1,
  leader: 2,
  appliedIndex: 5,
  clientAddress: '',
  connected: [2],
  diskFreeBytes: 0,
  diskUsedBytes: 0,
  syncUs: 0,
  version: '1',
  certificateUntil: 0,
  startedAt: 1,
  quarantine: '',
  findings: [],
};

function summariesOf(parts: { runtime: ManualRuntime } & Record<string, unknown>): Summaries {
  return new Summaries(parts as unknown as SummariesDeps, new EventLog(parts.runtime), () => summary);
}

function frameOf(one: NodeSummary, nowMs: number): Uint8Array {
  return peerFrame(encodeSummary, nowMs, peerFrame(encodeSummaryBody, one)[0]!)[0]!;
}

/** A transport that keeps what is sent. */
function mailbox() {
  const sent: [to: number, frame: Uint8Array][] = [];
  const transport = {
    send: (to: number, _lane: number, parts: readonly Uint8Array[]) => {
      sent.push([to, Buffer.concat(parts)]);
      return true;
    },
    flush: () => undefined,
  };
  const summaries = (): [to: number, summary: NodeSummary][] =>
    sent.splice(0).map(([to, frame]) => [to, decodeSummary(frame, 0, frame.length)[0]]);
  const queries = (): [to: number, watch: Watch][] =>
    sent
      .splice(0)
      .filter(([, frame]) => peerFrameKind(frame, 0) === PeerKind.watch)
      .map(([to, frame]) => [to, decodeWatch(frame, 0, frame.length)]);
  return { transport, sent, summaries, queries };
}

t.test('a node reports changes at most once a second, and needs no timer when idle', async (t) => {
  const runtime = new ManualRuntime();
  const { transport, sent, summaries } = mailbox();
  const events = new EventLog(runtime);
  events.add('restart', 'it has started');
  let own = summary;
  let made = 0;
  const sender = new Summaries(
    { runtime, transport } as unknown as SummariesDeps,
    events,
    () => (made++, own),
  );
  sender.turn(runtime.now());
  t.equal(made, 0, 'nobody looks');
  sender.handleWatch(2, { forMs: 60_000 });
  t.match(summaries(), [[2, { appliedIndex: 5, events: [{ kind: 'restart' }] }]]);

  own = { ...summary, appliedIndex: 6 };
  sender.turn(runtime.now());
  t.equal(sent.length, 0, 'not at once');
  runtime.advance(1_000);
  const [[, news]] = summaries() as [[number, NodeSummary]];
  t.equal(news.appliedIndex, 6, 'a second later, though there was no other turn');
  t.equal(news.events, undefined, 'the events are known');

  runtime.advance(5_000);
  sender.turn(runtime.now());
  runtime.advance(5_000);
  sender.turn(runtime.now());
  t.equal(sent.length, 0, 'nothing has changed');

  sender.handleWatch(2, { forMs: 60_000 });
  t.equal(summaries().length, 1, 'whoever asks again may have forgotten it');
  runtime.advance(60_001);
  own = summary;
  sender.turn(runtime.now());
  t.equal(sent.length, 0);
  made = 0;
  sender.turn(runtime.now() + 5_000);
  t.equal(made, 0, 'nobody looks any more');
});

t.test('summaries are passed on to nodes that asked for them', async (t) => {
  const runtime = new ManualRuntime();
  const { transport, sent, summaries } = mailbox();
  const sender = summariesOf({ runtime, transport, connected: new Set(), core: {} });
  sender.handleWatch(2, { forMs: 60_000, beyond: [3] });
  sender.handleWatch(4, { forMs: 60_000, beyond: [] });
  sender.handleWatch(2, { forMs: 60_000 });
  const frame = frameOf({ ...summary, id: 3 }, 0);
  summaries();
  sender.handleSummary(3, frame, 0, frame.length);
  t.match(summaries(), [[2, { id: 3 }]], 'a query without a list keeps the old one');
  sender.handleSummary(4, frame, 0, frame.length);
  t.equal(sent.length, 0, 'a summary is passed on only once');
  sender.lost(2);
  sender.handleSummary(3, frame, 0, frame.length);
  t.equal(sent.length, 0);
});

t.test('summaries are requested only from connected nodes, and rarely', async (t) => {
  const runtime = new ManualRuntime();
  const { transport, queries } = mailbox();
  const connected = new Set([2]);
  const members = [1, 2, 4].map((id) => ({ id, peerAddress: `n${id}:1` }));
  const nodes = summariesOf({
    id: 1,
    runtime,
    transport,
    connected,
    core: { config: { members }, commitIndex: 0 },
  });
  nodes.look();
  t.strictSame(queries(), [[2, { forMs: 60_000, beyond: [4] }]]);
  for (let second = 0; second < 40; second++) {
    runtime.advance(1_000);
    nodes.look();
  }
  t.strictSame(queries(), [], 'an idle cluster is not disturbed');
  runtime.advance(10_000);
  nodes.look();
  t.equal(queries().length, 1);
  connected.add(4);
  nodes.look();
  t.strictSame(
    queries().map(([to, { beyond }]) => [to, beyond]),
    [
      [2, []],
      [4, []],
    ],
    'nobody is out of reach any more',
  );
  nodes.handleWatch(2, { forMs: 1, beyond: [3, 4] });
  t.strictSame(queries(), [[4, { forMs: 60_000 }]]);
});

t.test('differences between clocks are corrected', async (t) => {
  const runtime = new ManualRuntime();
  runtime.advance(10_000_000);
  const nodes = summariesOf({ runtime, transport: mailbox().transport, core: { commitIndex: 7 } });
  const event = { kind: 'restart', text: 'it has started', times: 1 } as const;
  const told = { ...summary, id: 2, startedAt: 13_600_000, events: [{ ...event, time: 13_600_000 }] };
  const take = (one: NodeSummary, nowMs: number): void => {
    const frame = frameOf(one, nowMs);
    nodes.handleSummary(2, frame, 0, frame.length);
  };
  take(told, 13_610_000);
  t.match(nodes.of(2)?.summary, { startedAt: 9_990_000, events: [{ time: 9_990_000 }] });
  take({ ...told, events: undefined }, 13_610_000);
  t.equal(nodes.of(2)?.summary.events?.length, 1, 'they are still the same');
});
