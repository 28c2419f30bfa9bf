// @shares-process
import t from '../../support/tap.ts';
import { combineCopies, correctBody, CorrectionLimit } from '../../../lib/log/segments/correct-record.ts';
import { encodeRecord } from '../../../lib/log/segments/log-record.ts';
import { randomFrom } from '../../support/random.ts';

const choose = randomFrom(1);
const recordOf = (bytes: number): Buffer =>
  Buffer.from(
    encodeRecord(
      1,
      2,
      3,
      4,
      Uint8Array.from({ length: bytes }, () => 1 + choose(254)),
    ),
  );

function changed(record: Buffer, change: (copy: Buffer) => unknown): Buffer {
  const copy = Buffer.from(record);
  change(copy);
  return copy;
}

t.test('each bit of a body is corrected, and no two are', async (t) => {
  const record = recordOf(61);
  const flipped = (...bits: number[]): Buffer =>
    changed(record, (copy) => bits.forEach((bit) => (copy[40 + (bit >> 3)]! ^= 1 << (bit & 7))));
  const bits = [...Array(61 * 8).keys()];
  const isCorrected = (copy: Buffer): boolean => correctBody(copy, 0, 61) !== null && copy.equals(record);
  t.ok(bits.every((bit) => isCorrected(flipped(bit))));
  t.ok(bits.slice(1).every((bit) => correctBody(flipped(bit, choose(bit)), 0, 61) === null));
  t.equal(correctBody(flipped(5), 0, 60), null, 'beyond the limit');
});

t.test('a long body is not corrected if it may have lost a sector', async (t) => {
  const body = recordOf(100_000).fill(0, 5000, 5512);
  const record = Buffer.from(encodeRecord(1, 2, 3, 4, body));
  record[90_000]! ^= 1;
  t.equal(correctBody(record, 0, CorrectionLimit.byOperator), null);
});

t.test('copies that are damaged in different places are combined', async (t) => {
  const record = recordOf(20_000);
  const spoilt = (byte: number, ...places: number[]): Buffer =>
    changed(record, (copy) => places.forEach((at) => copy.fill(byte, at, at + 512)));
  t.ok(record.equals(combineCopies([spoilt(0, 1024), spoilt(0, 1536)])!), 'neighbouring sectors');
  t.ok(record.equals(combineCopies([spoilt(255, 1024, 9000), spoilt(255, 5000, 15_000)])!));
  t.ok(record.equals(combineCopies([spoilt(7, 1024), spoilt(8, 1536), spoilt(9, 2048)])!));
  t.equal(combineCopies([spoilt(0, 1024), spoilt(0, 1500)]), null);
});
