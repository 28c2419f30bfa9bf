import { readU16, readU32 } from '../../../protocol/byte-writer.ts';
import { Kind, WRITE_HEADER_BYTES, type Status } from '../../../protocol/constants.ts';
import type { ErrorCode } from '../../../protocol/errors.ts';

/** Why a write may not enter the log now. It is certainly not applied. */
export interface WriteObjection {
  readonly status: Status;
  readonly message: string;
  /** Default: that of the status. */
  readonly code?: ErrorCode;
}

/** Gets the pieces of a run: `objection` is null for those that may enter the log. */
export type TakePiece = (start: number, end: number, objection: WriteObjection | null) => void;

/** Splits a run of write frames into those that may enter the log and those to which `objectionTo` objects. */
export function splitRun(
  bytes: Uint8Array,
  start: number,
  end: number,
  objectionTo: (at: number, next: number) => WriteObjection | null,
  take: TakePiece,
): void {
  let from = start;
  for (let at = start; at < end;) {
    const next = at + 4 + readU32(bytes, at);
    const objection = objectionTo(at, next);
    if (objection !== null) {
      if (at > from) take(from, at, null);
      take(at, next, objection);
      from = next;
    }
    at = next;
  }
  if (end > from) take(from, end, null);
}

/** Returns where the machine's command begins in the write frame at `at`; −1 if the frame has none. */
export function commandStart(bytes: Uint8Array, at: number, next: number): number {
  const kind = bytes[at + 4]!;
  let command = at + WRITE_HEADER_BYTES;
  if (kind === Kind.keyedCommand) command += 2 + readU16(bytes, command);
  else if (kind !== Kind.command) return -1;
  return command < next ? command : -1;
}
