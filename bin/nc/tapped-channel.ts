import { readU32 } from '../../protocol/byte-writer.ts';
import { encodePreamble, frameFlags, frameKind, frameRequestId } from '../../protocol/client/client-codec.ts';
import { FRAME_HEADER_BYTES, Kind } from '../../protocol/constants.ts';
import type { ChannelEvents } from '../../lib/client/link/channel.ts';
import { TcpChannel } from '../../lib/client/link/tcp-channel.ts';

/** No more than this is shown of a long frame. */
const SHOWN_BYTES = 96;

const KIND_NAMES = new Map<number, string>(Object.entries(Kind).map(([name, kind]) => [kind, name]));

/** A channel that prints every frame on stderr that passes through it in either direction. */
export class TappedChannel extends TcpChannel {
  readonly #sent = new FrameDump('>');
  readonly #received = new FrameDump('<');

  override open(events: ChannelEvents): void {
    super.open({
      onOpen: () => {
        // The channel itself sends the preamble.
        dump('>', 'preamble', Buffer.from(encodePreamble()));
        events.onOpen();
      },
      onData: (chunk) => {
        this.#received.push(chunk);
        events.onData(chunk);
      },
      onDrain: () => events.onDrain(),
      onClose: (error) => events.onClose(error),
    });
  }

  override write(bytes: Uint8Array): void {
    this.#sent.push(bytes);
    super.write(bytes);
  }
}

/** Splits one direction of a connection into frames, and prints the fields and the bytes of each. */
class FrameDump {
  readonly #mark: string;
  #pending: Buffer = Buffer.alloc(0);

  constructor(mark: string) {
    this.#mark = mark;
  }

  push(chunk: Uint8Array): void {
    this.#pending = Buffer.concat([this.#pending, chunk]);
    while (this.#pending.length >= 4) {
      const end = readU32(this.#pending, 0) + 4;
      if (this.#pending.length < end) return;
      const frame = this.#pending.subarray(0, end);
      this.#pending = this.#pending.subarray(end);
      dump(this.#mark, end < FRAME_HEADER_BYTES ? 'no frame' : headline(frame), withoutToken(frame));
    }
  }
}

function dump(mark: string, what: string, bytes: Buffer): void {
  const lines = [`${mark} ${what}, ${bytes.length} bytes`];
  for (let at = 0; at < Math.min(bytes.length, SHOWN_BYTES); at += 16) {
    const row = bytes.subarray(at, Math.min(at + 16, bytes.length, SHOWN_BYTES));
    const hex = [...row].map((byte) => byte.toString(16).padStart(2, '0')).join(' ');
    const text = row.toString('latin1').replace(/[^\x20-\x7e]/g, '.');
    lines.push(`${mark}   ${at.toString(16).padStart(4, '0')}  ${hex.padEnd(47)}  ${text}`);
  }
  if (bytes.length > SHOWN_BYTES) lines.push(`${mark}   …`);
  process.stderr.write(`${lines.join('\n')}\n`);
}

/** The output may be saved or sent to others, so it must not contain the token of a login. */
function withoutToken(frame: Buffer): Buffer {
  return frame[4] === Kind.login ? Buffer.from(frame).fill('*', FRAME_HEADER_BYTES) : frame;
}

function headline(frame: Buffer): string {
  const kind = frameKind(frame, 0);
  const name = KIND_NAMES.get(kind) ?? `kind 0x${kind.toString(16)}`;
  const flags = frameFlags(frame, 0);
  return `${name}${flags === 0 ? '' : ` (${flags})`} #${frameRequestId(frame, 0)}`;
}
