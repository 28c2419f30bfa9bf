import t from '../../../support/tap.ts';
import { builtInMachine } from '../../../../lib/built-in/machine.ts';
import { EntryKind } from '../../../../lib/core/types.ts';
import { EntryDescriber } from '../../../../lib/node/4-serve-requests/inspection/entry-describer.ts';
import { newToken } from '../../../../lib/server/access/identities.ts';
import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { beginWrite, endFrame } from '../../../../protocol/client/client-frame.ts';
import type { EntryContent } from '../../../../protocol/client/log-report.ts';
import { Kind, RECORD_HEADER_BYTES } from '../../../../protocol/constants.ts';
import { encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { writeRecordHeader } from '../../../../protocol/record.ts';

const builtIn = new EntryDescriber(builtInMachine());

function describe(
  bodies: readonly Uint8Array[],
  kind: Kind = Kind.command,
  describer = builtIn,
): EntryContent {
  const out = new ByteWriter(256).bytes(new Uint8Array(RECORD_HEADER_BYTES));
  for (const body of bodies) {
    const start = beginWrite(out, kind, 1);
    endFrame(out.bytes(body), start);
  }
  const record = out.take();
  const bodyBytes = record.length - RECORD_HEADER_BYTES;
  writeRecordHeader(record, 0, {
    kind: EntryKind.batch,
    term: 1,
    index: 1,
    timeMs: 0,
    bodyBytes,
    bodyCrc: 0,
  });
  return describer.describe(record, 0);
}

const line = (command: unknown, describer = builtIn): string =>
  describe([encodeValue(command)], Kind.command, describer).lines[0]!;

t.test('commands are decoded from their declarations', async (t) => {
  t.equal(line([2, '1', '10']), 'push 1 10');
  t.equal(line([20, 'm', 'k', { a: [1, null] }, null, 500]), 'map put m k {a: [1, null]} --ttl 500ms');
  t.equal(line([400, 'shop', [60, 'hits', 2]]), '[shop] counter add hits 2');
  t.equal(
    line([
      104,
      [],
      [
        [2, 's', 1],
        [21, 'm', 'k'],
      ],
    ]),
    'transaction () (push s 1; map delete m k)',
  );
  t.equal(line([130, 'add', ['mail']]), 'bullmq add [mail]');
  const keyed = Buffer.concat([Buffer.from('\x02\0k1'), encodeValue([3, 's'])]);
  t.strictSame(describe([keyed], Kind.keyedCommand).lines, ['pop s --idempotency-key k1']);
  t.equal(describe([]).kind, 'tick');
});

t.test('commands of a custom machine are not mistaken for built-in commands', async (t) => {
  const custom = new EntryDescriber({ calls: [{ name: 'deposit', right: 'write' }] });
  t.equal(line([2, '1', '10'], custom), 'command [2, 1, 10]');
  t.equal(line(['deposit', { amount: 5 }], custom), 'deposit {amount: 5}');
});

t.test('credentials are redacted', async (t) => {
  t.equal(line([2, 's', newToken('ops').token]), 'push s cw_***');
  t.equal(line([2, 's', { password: 'x', user: 'ann' }]), 'push s {password: ***, user: ann}');
  t.equal(line([2, 's', '{"apiKey":"x"}']), String.raw`push s "{\"apiKey\":***"`);
  t.equal(line([2, 's', 'pg://ann:x@db']), 'push s pg://ann:***@db');
  t.equal(line([20, 'session:sess', 'id', 'x']), 'map put session:sess *** ***');
  t.equal(line([22, [], [['session:sess', 'id', 'x']]]), 'map transact [] [[session:sess, ***, ***]]');
  t.equal(line([73, 'q', 1, 99]), 'queue ack q 1 ***');
  t.equal(line([90, 'q', [1, 99, 2, 98]]), 'queue ackMany q ***');
  t.strictSame(describe([encodeValue({ nonce: 'x' })], Kind.openSession).lines, ['open session']);
});

t.test('output is bounded and escaped', async (t) => {
  t.equal(line([2, 's', '😀'.repeat(100_000)]), `push s "${'😀'.repeat(29)}…"`);
  t.equal(line([2, 's', new Uint8Array(70_000)]), 'push s <70000 bytes>');
  t.equal(line([2, 's', '\x1b[2J\x9b\n\u202e']), String.raw`push s "\u001b[2J\u009b\n\u202e"`);
  const { lines, more } = describe(Array.from({ length: 1_000 }, () => encodeValue([3, 's'])));
  t.strictSame([lines.length, more], [8, 992]);
});

t.test('a malformed command still gets a printable line', async (t) => {
  const valid = encodeValue([400, 'n', [104, [], [[20, 'm', 'k', { a: [1.5, 'é'] }]]]]);
  const variants = [...valid.keys()].flatMap((at) => [
    valid.subarray(0, at),
    ...Array.from({ length: 256 }, (_, byte) => valid.with(at, byte)),
  ]);
  t.strictSame(
    variants.filter((bytes) => !/^[^\p{Cc}\p{Cs}]{1,200}$/u.test(describe([bytes]).lines[0]!)),
    [],
  );
});
