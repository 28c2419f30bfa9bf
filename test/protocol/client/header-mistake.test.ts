// @shares-process
import t from '../../support/tap.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { beginFrame, beginWrite, checkWriteFrame, endFrame } from '../../../protocol/client/client-codec.ts';
import { checkReadFrame } from '../support/request-frames.ts';
import { isWriteKind, readMistake, writeMistake } from '../../../protocol/client/client-frame.ts';
import { Kind, Status } from '../../../protocol/constants.ts';

interface Fields {
  readonly session?: number;
  readonly seq?: number;
  readonly window?: number;
  readonly body?: readonly number[];
  /** Byte to write over, by its offset. */
  readonly change?: Readonly<Record<number, number>>;
}

function frame(kind: number, { session, seq, window, body = [], change = {} }: Fields): Uint8Array {
  const out = new ByteWriter(64);
  const start = isWriteKind(kind)
    ? beginWrite(out, kind as Kind, 7, session, seq, window)
    : beginFrame(out, kind as Kind, 0, 7);
  out.bytes(Uint8Array.from(body));
  endFrame(out, start);
  const bytes = new Uint8Array(out.take());
  for (const [at, byte] of Object.entries(change)) bytes[Number(at)] = byte;
  return bytes;
}

const { command, openSession, closeSession, keepAlive, keyedCommand, query, ping } = Kind;

const mistakes: readonly (readonly [kind: number, fields: Fields, told: RegExp])[] = [
  [command, { change: { 5: 1 } }, /^the flags field of the frame header must be 0/],
  [command, { change: { 7: 1 } }, /reserved/],
  [command, { session: 1, seq: 1, change: { 23: 1 } }, /^session is 2\^53 or more: .*little-endian/],
  [command, { session: 1, seq: 1, change: { 31: 1 } }, /^seq is 2\^53 or more: .*little-endian/],
  [command, { seq: 1 }, /must be 0 if session is 0/],
  [command, { window: 1 }, /must be 0 if session is 0/],
  [command, { session: 1 }, /begins at 1/],
  [command, { session: 1, seq: 5, window: 5 }, /^the window field must be less than seq/],
  [command, { session: 1, seq: 70_000, window: 65_537 }, /^window is 65537; the limit is 65536/],
  [openSession, { session: 1 }, /of openSession/],
  [closeSession, {}, /^the session field must not be 0/],
  [closeSession, { session: 1, seq: 1 }, /of closeSession/],
  [closeSession, { session: 1, body: [0xc0] }, /body/],
  [keepAlive, {}, /^the session field must not be 0/],
  [keepAlive, { session: 1, body: [0xc0] }, /body/],
  [keepAlive, { session: 1, seq: 5, window: 6 }, /^the window field must not be greater than seq/],
  [keepAlive, { session: 1, seq: 70_000, window: 65_537 }, /the limit is 65536/],
  [keyedCommand, { session: 1, seq: 5, window: 5 }, /^the window field must be less than seq/],
  [keyedCommand, {}, /key/],
  [keyedCommand, { body: [0, 1, 0x6b] }, /key .*little-endian/],
  [0x1f, {}, /kind 0x1f/],
  [query, { change: { 5: 4 } }, /consistency level 4/],
  [query, { change: { 6: 1 } }, /reserved/],
  [ping, { change: { 5: 1 } }, /^the flags field of the frame header must be 0/],
];

t.test('the message for a refused frame names the wrong field', async (t) => {
  for (const [kind, fields, told] of mistakes) {
    const bytes = frame(kind, fields);
    const check = isWriteKind(kind) ? checkWriteFrame : checkReadFrame;
    t.not(check(bytes, 0, bytes.length), Status.ok);
    const mistake = (isWriteKind(kind) ? writeMistake : readMistake)(bytes, 0, bytes.length);
    t.match(mistake?.message, told, `0x${kind.toString(16)} ${JSON.stringify(fields)}`);
  }
  const short = frame(ping, {});
  short[4] = command;
  t.match(
    writeMistake(short, 0, short.length)?.message,
    /32 bytes; this frame has 12/,
    'a write with the header of a read',
  );
});
