// @shares-process
import t from '../../support/tap.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { writeValue } from '../../../protocol/msgpack/msgpack.ts';
import {
  decodeSummary,
  decodeWatch,
  encodeSummary,
  encodeSummaryBody,
  encodeWatch,
  type NodeSummary,
} from '../../../protocol/peer/peer-summary.ts';

const summary: NodeSummary = {
  id: 2,
  role: 'leader',
  term: 3,
  leader: 2,
  appliedIndex: 9,
  clientAddress: '',
  connected: [1, 3],
  diskFreeBytes: 1e12,
  diskUsedBytes: 4096,
  syncUs: 120,
  version: '1.2.3',
  certificateUntil: 0,
  startedAt: 1_700_000_000_000,
  quarantine: '',
  findings: [{ code: 'PEER_DOWN', topic: 'peer', severity: 'warning', message: 'it is down', peer: 3 }],
  events: [{ time: 1_700_000_000_001, kind: 'connection', text: 'lost', times: 2, about: 3 }],
};

function sent(value: object, nowMs = 5): Uint8Array {
  const body = new ByteWriter(64);
  writeValue(body, value);
  const out = new ByteWriter(64);
  encodeSummary(out, nowMs, body.take());
  return out.take();
}

t.test('a summary and the request for it are decoded unchanged', async (t) => {
  const body = new ByteWriter(64);
  encodeSummaryBody(body, summary);
  const out = new ByteWriter(64);
  encodeSummary(out, 1_700_000_000_002, body.take());
  const bytes = out.take();
  t.strictSame(decodeSummary(bytes, 0, bytes.length), [summary, 1_700_000_000_002]);
  for (const watch of [{ forMs: 60_000, beyond: [3] }, { forMs: 1 }]) {
    const query = new ByteWriter(64);
    encodeWatch(query, watch);
    const asked = query.take();
    t.strictSame(decodeWatch(asked, 0, asked.length), watch);
  }
});

t.test('additional fields and new words from later versions are accepted', async (t) => {
  const bytes = sent({
    ...summary,
    role: 'observer',
    news: [1],
    events: [{ time: 1, kind: 'eclipse', text: 'dark', times: 1 }],
  });
  const [told] = decodeSummary(bytes, 0, bytes.length);
  t.match(told, { role: 'follower', events: [{ kind: 'node', text: 'dark' }] });
});

t.test('texts of any length and content can be sent', async (t) => {
  const body = new ByteWriter(64);
  const half = '\ud83d';
  const finding = { ...summary.findings[0]!, message: `${half}${'long '.repeat(1_000)}` };
  encodeSummaryBody(body, {
    ...summary,
    quarantine: `x${half}`,
    findings: Array.from({ length: 100 }, () => finding),
  });
  const out = new ByteWriter(64);
  encodeSummary(out, 1, body.take());
  const bytes = out.take();
  const [told] = decodeSummary(bytes, 0, bytes.length);
  t.equal(told.findings.length, 32);
  t.ok(told.findings[0]!.message.length <= 1_000);
});

t.test('invalid content is refused', async (t) => {
  const bad: object[] = [
    { ...summary, id: -1 },
    { ...summary, connected: ['1'] },
    { ...summary, findings: [7] },
    { ...summary, findings: Array.from({ length: 33 }, () => summary.findings[0]) },
    { ...summary, events: 'none' },
    {},
  ];
  for (const value of bad) {
    const bytes = sent(value);
    t.throws(() => decodeSummary(bytes, 0, bytes.length), { code: 'PROTOCOL_ERROR' });
  }
  const bytes = sent(summary);
  t.throws(() => decodeSummary(bytes, 0, 18), { code: 'PROTOCOL_ERROR' });
  bytes[30]! ^= 1;
  t.throws(() => decodeSummary(bytes, 0, bytes.length), { code: 'PROTOCOL_ERROR' });
});
