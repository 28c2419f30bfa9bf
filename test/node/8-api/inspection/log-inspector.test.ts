import t from '../../../support/tap.ts';
import { EntryKind } from '../../../../lib/core/types.ts';
import { LogInspector, type LogInspectorDeps } from '../../../../lib/node/8-api/inspection/log-inspector.ts';
import { RaftTimeline } from '../../../../lib/node/0-base/loop/raft-timeline.ts';
import { EntryCache } from '../../../../lib/node/2-batch-writes/entry-cache.ts';
import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { encodeErrorResponse } from '../../../../protocol/client/client-codec.ts';
import type { LogReport, NodeLog } from '../../../../protocol/client/log-report.ts';
import { RECORD_HEADER_BYTES, Status } from '../../../../protocol/constants.ts';
import { writeRecordHeader } from '../../../../protocol/record.ts';

/** A node with four entries of term 1 on disk. `read` returns the term that the disk has when the read completes. */
function rig(read: () => Promise<number>, entryBytes = 40): { inspector: LogInspector; expire: () => void } {
  const timers: (() => void)[] = [];
  const inspector = new LogInspector({
    id: 1,
    core: {
      prevIndex: 0,
      commitIndex: 2,
      durableIndex: 3,
      lastIndex: 4,
      config: { members: [] },
      termAt: () => 1,
      sizeAt: () => entryBytes,
    },
    cluster: { clusterId: 'c' },
    applier: { applied: 1 },
    cache: new EntryCache(5),
    machine: {},
    timeline: { events: [] },
    loop: { pollLog: () => undefined },
    runtime: {
      timer(_ms: number, fire: () => void) {
        timers.push(fire);
        return () => undefined;
      },
    },
    log: {
      async read(first: number, last: number) {
        const header = { kind: EntryKind.noop, term: await read(), timeMs: 0, bodyBytes: 0, bodyCrc: 0 };
        const bytes = new Uint8Array((last - first + 1) * RECORD_HEADER_BYTES);
        for (let index = first; index <= last; index++)
          writeRecordHeader(bytes, (index - first) * RECORD_HEADER_BYTES, { ...header, index });
        return { first, last, bytes };
      },
    },
    admin: {
      relay: {
        detach: () => undefined,
        // Node 2 refuses, and the other nodes never respond.
        ask(peer: number, _frame: unknown, _client: unknown, respond: (response: Uint8Array) => void) {
          const out = new ByteWriter(64);
          encodeErrorResponse(out, 0, Status.unsupported, 'UNSUPPORTED', 'unknown operation');
          if (peer === 2) respond(out.take());
        },
      },
    },
  } as unknown as LogInspectorDeps);
  return { inspector, expire: () => timers.splice(0).forEach((fire) => fire()) };
}

const kinds = (report: LogReport): string => (report as NodeLog).entries.map(({ kind }) => kind).join();
const ALL_UNREAD = 'unread,unread,unread,unread';

t.test('each entry has its state, and a request decodes a bounded amount', async (t) => {
  const { inspector } = rig(async () => 1, 3 << 20);
  const report = (await inspector.report({})) as NodeLog;
  t.strictSame(
    report.entries.map(({ state }) => state),
    ['applied', 'committed', 'stored', 'writing'],
  );
  t.equal(kinds(report), 'unread,unread,noop,noop');
  for (let i = 0; i < 4; i++)
    t.equal(kinds(await inspector.report({ from: 1, limit: 3 })), 'noop,noop,unread');
  await t.rejects(inspector.report({ limit: 101 }), { code: 'MALFORMED' });
});

t.test('entries that are overwritten or compacted during the read have no content', async (t) => {
  t.equal(kinds(await rig(async () => 2).inspector.report({})), ALL_UNREAD);
  t.equal(
    kinds(await rig(() => Promise.reject(new RangeError('compacted'))).inspector.report({})),
    ALL_UNREAD,
  );
});

t.test('a stalled disk neither blocks reports nor accumulates reads', async (t) => {
  let reads = 0;
  const { inspector, expire } = rig(
    () =>
      new Promise(() => {
        reads++;
      }),
    3 << 20,
  );
  for (let i = 0; i < 6; i++) {
    const report = inspector.report({});
    expire();
    t.equal(kinds(await report), ALL_UNREAD);
  }
  t.equal(reads, 3);
});

t.test('refusing and paused peers are reported as such', async (t) => {
  const { inspector, expire } = rig(async () => 1);
  const paused = inspector.report({ node: 3 });
  t.match(await inspector.report({ node: 2 }), { id: 2, state: 'unreachable' });
  expire();
  t.match(await paused, { id: 3, state: 'silent' });
});

t.test('the timeline is bounded, and elections do not displace other events', async (t) => {
  const core = { role: 'follower' as const, term: 0, vote: 2, leader: 0 };
  const timeline = new RaftTimeline({ id: 1, core, runtime: { wallNow: () => 0 } });
  timeline.truncated(5, 6, 2);
  for (core.term = 1; core.term <= 100; core.term++) timeline.followElection();
  t.equal(timeline.events.length, 22);
  t.match(timeline.events[1]!.text, 'entries 5 to 6');
  t.equal(timeline.events.at(-1)!.text, 'node 1 voted for node 2 in term 100');
});
