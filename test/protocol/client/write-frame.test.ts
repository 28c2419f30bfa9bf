// @shares-process
// Compares write-frame.ts with the separate decoders of version 0.9.0, which are copied here with their numeric offsets.
import t from '../../support/tap.ts';
import { encodeDiscard } from '../../../lib/machine/sessions/discard-frame.ts';
import { encodeTrimKeys } from '../../../lib/machine/sessions/keys/trim-frame.ts';
import { encodeReceipt } from '../../../lib/machine/sessions/receipt.ts';
import { checkWriteFrame } from '../../../protocol/client/client-frame.ts';
import * as layout from '../../../protocol/client/write-frame.ts';
import { Kind, Status } from '../../../protocol/constants.ts';
import { randomFrom } from '../../support/random.ts';

type Decoder = (bytes: Buffer, at: number, end: number) => number;

/** The state machine, the prefetcher, the log's inspector and `restore` checked the key. */
const machineStart: Decoder = (bytes, at, end) => {
  if (bytes[at + 4] === 0x10) return at + 32;
  if (bytes[at + 4] !== 0x14) return -1;
  const keyBytes = end - (at + 32) < 2 ? 0 : bytes.readUInt16LE(at + 32);
  return keyBytes === 0 || keyBytes > 255 || at + 34 + keyBytes > end ? -1 : at + 34 + keyBytes;
};

/** Permissions and the audit log relied on `checkWriteFrame`. */
const permissionsStart: Decoder = (bytes, at) => {
  if (bytes[at + 4] === 0x10) return at + 32;
  return bytes[at + 4] === 0x14 ? at + 34 + bytes.readUInt16LE(at + 32) : -1;
};

/** The node's loop relied on it too, and skipped empty commands. */
const loopStart: Decoder = (bytes, at, end) => {
  const start = permissionsStart(bytes, at, end);
  return start < end ? start : -1;
};

function admissionKey(bytes: Buffer, at: number): Buffer | null {
  return bytes[at + 4] === 0x14 ? bytes.subarray(at + 34, at + 34 + bytes.readUInt16LE(at + 32)) : null;
}

const random = randomFrom(1);
const pick = (...choices: number[]): number => choices[random(choices.length)]!;

/** Returns a write frame between random bytes. Its key may be malformed, and its command empty. */
function randomFrame(): { bytes: Buffer; at: number; end: number } {
  const kind = pick(Kind.command, Kind.keyedCommand, Kind.keyedCommand, 0x10 + random(16));
  const keyBytes = pick(0, 1, 255, 256, random(300));
  const bodyBytes = pick(0, 1, 2, keyBytes + 1, keyBytes + 2, keyBytes + 3, random(600));
  const at = random(40);
  const end = at + 32 + bodyBytes;
  const bytes = Buffer.from(Array.from({ length: end + 8 }, () => random(256)));
  bytes.fill(0, at + 5, at + 8).fill(0, at + 12, at + 32);
  bytes.writeUInt32LE(end - at - 4, at);
  bytes[at + 4] = kind;
  if (kind === Kind.keyedCommand) bytes.writeUInt16LE(keyBytes, at + 32);
  return { bytes, at, end };
}

t.test('the key, the command and the end of random frames are where they were', async (t) => {
  const cases = new Set<string>();
  const differences: string[] = [];
  for (let i = 0; i < 5000; i++) {
    const { bytes, at, end } = randomFrame();
    const compare = (what: string, found: unknown, wanted: unknown): void => {
      if (JSON.stringify(found) !== JSON.stringify(wanted)) differences.push(`${what} of frame ${i}`);
    };
    const start = layout.commandStart(bytes, at, end);
    const isValid = checkWriteFrame(bytes, at, end) === Status.ok;
    const isKeyed = bytes[at + 4] === 0x14;
    compare('frameEnd', layout.frameEnd(bytes, at), end);
    compare('frameEndInView', layout.frameEndInView(new DataView(bytes.buffer, bytes.byteOffset), at), end);
    compare("the machine's command", start, machineStart(bytes, at, end));
    if (isKeyed) compare('the validity', isValid, machineStart(bytes, at, end) >= 0);
    compare('keyOf', layout.keyOf(bytes, at), isValid ? admissionKey(bytes, at) : null);
    if (isValid) {
      compare('the checked command', start, permissionsStart(bytes, at, end));
      compare("the loop's command", layout.nonEmptyCommandStart(bytes, at, end), loopStart(bytes, at, end));
    }
    cases.add(`${isKeyed ? 'keyed' : 'plain'} ${start < 0 ? 'none' : start === end ? 'empty' : 'command'}`);
  }
  t.strictSame(differences.slice(0, 5), []);
  t.equal(cases.size, 6, 'frames with and without a key had a command, an empty one, and none');
});

t.test('the named offsets are those of PROTOCOL.md', async (t) => {
  t.match(
    { ...layout },
    {
      KIND_AT: 4,
      FLAGS_AT: 5,
      DISTANCE_AT: 6,
      REQUEST_ID_AT: 8,
      WINDOW_AT: 12,
      SESSION_AT: 16,
      SESSION_HIGH_AT: 20,
      SEQ_AT: 24,
      SEQ_HIGH_AT: 28,
    },
  );
});

t.test('the frames that nodes create have the bytes of version 0.9.0', async (t) => {
  const hex = (frame: Uint8Array): string => Buffer.from(frame).toString('hex');
  const zeros = '00'.repeat(27);
  t.equal(hex(layout.encodeOwnWrite(Kind.openSession)), `1c00000011${zeros}`);
  t.equal(hex(encodeTrimKeys(258)), `240000001d${zeros}0201000000000000`);
  t.equal(
    hex(encodeDiscard({ namespace: undefined, part: 'a', ranges: [] })),
    `210000001e${zeros}93c0a16190`,
  );
  const receipt = encodeReceipt(Uint8Array.of(7), new Uint8Array(32).fill(0xaa), Uint8Array.of(9));
  t.equal(hex(receipt), `400000001f${zeros}010007${'aa'.repeat(32)}09`);
});
