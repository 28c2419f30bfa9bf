import { readU16 } from '../../../protocol/byte-writer.ts';
import { Kind, WRITE_HEADER_BYTES } from '../../../protocol/constants.ts';

/** Returns where the machine's command begins in the write frame at `at`; −1 if the frame has none. */
export function commandStart(bytes: Uint8Array, at: number, next: number): number {
  const kind = bytes[at + 4]!;
  let command = at + WRITE_HEADER_BYTES;
  if (kind === Kind.keyedCommand) command += 2 + readU16(bytes, command);
  else if (kind !== Kind.command) return -1;
  return command < next ? command : -1;
}
