// @shares-process
import t from '../../support/tap.ts';

import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Lane, PREAMBLE_BYTES } from '../../../protocol/constants.ts';
import { decodeConfig, encodeConfig, withoutSettings } from '../../../protocol/peer/config-codec.ts';
import {
  decodeHello,
  decodePeerWelcome,
  decodeRefused,
  encodeHello,
  encodePeerWelcome,
  encodeRefused,
  MAX_HANDSHAKE_BYTES,
} from '../../../protocol/peer/peer-handshake.ts';
import {
  CHUNK_HEADER_BYTES,
  decodeForward,
  decodeSnapshotAck,
  decodeSnapshotBegin,
  decodeSnapshotChunk,
  encodeForward,
  encodeForwardReply,
  encodeSnapshotAck,
  encodeSnapshotBegin,
  encodeSnapshotChunk,
  FORWARD_HEADER_BYTES,
} from '../../../protocol/peer/peer-transfer.ts';
import fc from '../../support/fast-check.ts';
import { configs, damaged, plainRecord, safe } from '../support/arbitraries.ts';

function written(write: (out: ByteWriter) => void): Uint8Array {
  const out = new ByteWriter(16);
  write(out);
  return new Uint8Array(out.take());
}

const token = fc.integer({ min: 0, max: 0xffffffff });
const digest = fc
  .uint8Array({ minLength: 32, maxLength: 32 })
  .map((bytes) => Buffer.from(bytes).toString('hex'));

const manifests = plainRecord({
  leaderTerm: safe(1),
  index: safe(1),
  term: safe(1),
  config: configs,
  sizeBytes: safe(0),
  digest,
}).map(({ index, term, config, ...rest }) => ({
  ...rest,
  meta: { index, term, config, configIndex: index - 1 },
}));
const chunks = plainRecord({ leaderTerm: safe(1), index: safe(1), term: safe(1), offset: safe(0) });
const acks = plainRecord({
  currentTerm: safe(0),
  index: safe(1),
  term: safe(1),
  nextOffset: safe(0),
  status: fc.constantFrom<(0 | 1 | 2 | 3)[]>(0, 1, 2, 3),
});

t.test('forwarded runs and snapshot frames are decoded unchanged', async (t) => {
  await fc.assert(
    fc.property(
      token,
      fc.uint8Array({ maxLength: 300 }),
      manifests,
      chunks,
      acks,
      (number, bytes, manifest, chunk, ack) => {
        for (const encode of [encodeForward, encodeForwardReply]) {
          const frame = written((out) => encode(out, number, bytes));
          t.equal(decodeForward(frame, 0, frame.length), number);
          t.strictSame(frame.subarray(FORWARD_HEADER_BYTES), bytes);
        }
        const begin = written((out) => encodeSnapshotBegin(out, manifest));
        t.strictSame(decodeSnapshotBegin(begin, 0, begin.length), manifest);
        const piece = written((out) => encodeSnapshotChunk(out, chunk, bytes));
        t.strictSame(decodeSnapshotChunk(piece, 0, piece.length), chunk);
        t.strictSame(piece.subarray(CHUNK_HEADER_BYTES), bytes);
        const answer = written((out) => encodeSnapshotAck(out, ack));
        t.strictSame(decodeSnapshotAck(answer, 0, answer.length), ack);
      },
    ),
  );
});

const introduction = {
  clusterId: 'wood',
  from: 1,
  to: 2,
  incarnation: 'abc',
  clientAddress: 'h:1',
  maxFrameBytes: 100,
  features: ['x'],
};

t.test('handshakes are decoded unchanged, and unknown fields are ignored', async (t) => {
  const hello = encodeHello({ ...introduction, lane: Lane.data });
  t.strictSame(decodeHello(hello, PREAMBLE_BYTES, hello.length), { ...introduction, lane: Lane.data });
  const welcome = encodePeerWelcome({ ...introduction, version: 1, future: true } as typeof introduction & {
    version: number;
  });
  t.strictSame(decodePeerWelcome(welcome, 0, welcome.length), { ...introduction, version: 1 });
  const refused = encodeRefused({ code: 'NO', message: 'never' });
  t.strictSame(decodeRefused(refused, 0, refused.length), { code: 'NO', message: 'never' });
  t.ok(hello.length < MAX_HANDSHAKE_BYTES);
  t.throws(() => decodeHello(welcome, 0, welcome.length), { code: 'PROTOCOL_ERROR' });
  for (const wrong of [
    { lane: 4 },
    { from: -1 },
    { clusterId: 7 },
    { features: 'x' },
    { incarnation: 'y'.repeat(200) },
  ]) {
    const bytes = encodeHello({ ...introduction, lane: Lane.data, ...wrong } as Parameters<
      typeof encodeHello
    >[0]);
    t.throws(() => decodeHello(bytes, PREAMBLE_BYTES, bytes.length), { code: 'PROTOCOL_ERROR' });
  }
});

t.test('damage in any frame causes a CordwoodError', async (t) => {
  const frames: [Uint8Array, (bytes: Uint8Array) => unknown][] = [
    [written((out) => encodeForward(out, 7, new Uint8Array(90))), (b) => decodeForward(b, 0, b.length)],
    [
      written((out) =>
        encodeSnapshotChunk(out, { leaderTerm: 1, index: 1, term: 1, offset: 0 }, new Uint8Array(9)),
      ),
      (b) => decodeSnapshotChunk(b, 0, b.length),
    ],
    [
      written((out) =>
        encodeSnapshotAck(out, { currentTerm: 1, index: 1, term: 1, nextOffset: 9, status: 0 }),
      ),
      (b) => decodeSnapshotAck(b, 0, b.length),
    ],
    [encodeRefused({ code: 'NO', message: 'never' }), (b) => decodeRefused(b, 0, b.length)],
    [encodePeerWelcome({ ...introduction, version: 1 }), (b) => decodePeerWelcome(b, 0, b.length)],
  ];
  for (const [frame, decode] of frames) {
    decode(frame);
    await fc.assert(
      fc.property(damaged(frame), (bytes) => {
        t.throws(() => decode(bytes), { code: 'PROTOCOL_ERROR' });
      }),
    );
  }
});

t.test('an inconsistent manifest is refused', async (t) => {
  const config = {
    voters: [1],
    outgoing: [],
    learners: [],
    learnersNext: [],
    members: [{ id: 1, peerAddress: 'a:1' }],
  };
  const good = {
    leaderTerm: 1,
    meta: { index: 5, term: 1, config, configIndex: 3 },
    sizeBytes: 10,
    digest: 'ab'.repeat(32),
  };
  t.ok(encodeConfig(config).length > 0);
  for (const bad of [
    { ...good, digest: 'xyz' },
    { ...good, meta: { ...good.meta, configIndex: 6 } },
    { ...good, sizeBytes: -1 },
    { ...good, meta: { ...good.meta, index: 0, configIndex: 0 } },
  ]) {
    const bytes = written((out) => encodeSnapshotBegin(out, bad));
    t.throws(() => decodeSnapshotBegin(bytes, 0, bytes.length), { code: 'PROTOCOL_ERROR' });
  }
});

t.test('versions without quorum settings refuse a configuration that has them', async (t) => {
  const config = {
    voters: [1, 2],
    outgoing: [1],
    learners: [],
    learnersNext: [],
    members: [
      { id: 1, peerAddress: 'a:1', incarnation: 'x', zone: 'north' },
      { id: 2, peerAddress: 'b:1' },
    ],
    features: ['quorums'],
    copies: 2,
    zones: 1,
    outgoingCopies: 1,
  };
  t.strictSame(decodeConfig(encodeConfig(config)), config);
  const plain = decodeConfig(encodeConfig(withoutSettings(config)));
  t.notMatch(JSON.stringify(plain), /zone|copies|features/i, 'any version can read this');
  for (const wrong of [{ copies: 0 }, { copies: 1.5 }, { zones: -1 }, { outgoingCopies: 1e9 }])
    t.throws(() => decodeConfig(encodeConfig({ ...config, ...wrong })), { code: 'PROTOCOL_ERROR' });
});
