import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import {
  encodeErrorResponse,
  endFrame,
  frameRequestId,
  setFrameHeader,
} from '../../../protocol/client/client-codec.ts';
import { frameEndInView, REQUEST_ID_AT } from '../../../protocol/client/write-frame.ts';
import { FRAME_HEADER_BYTES, Kind, Status } from '../../../protocol/constants.ts';
import { crcOf } from '../../../protocol/crc.ts';
import { writeValue } from '../../../protocol/msgpack/msgpack.ts';
import { joinReason, REASON_SEPARATOR } from '../../../protocol/refusal-reason.ts';
import { mix, unorderedChecksum } from '../../bytes/unordered-checksum.ts';
import { headerBytes, strLength, writeNil, writeText } from '../../bytes/msgpack-in-place.ts';
import { awaitsDescriptor, type BadPage } from '../../bytes/paging/bad-pages.ts';
import { askMachine, type ChangeMeta, type StateMachine, thrownText } from '../state-machine.ts';
import { noteMistake } from '../faults/callback-faults.ts';

/** A part of a batch whose answers go to the same place. */
export interface ReplyRun {
  /** Offset at which the part ends, counted from the start of the batch. */
  readonly end: number;
  /** The writer for the response frames; null if no client is waiting any more. */
  readonly out: ByteWriter | null;
}

/** Fills in the header of the response whose body ends at `out.position`. */
export function finishResponse(out: ByteWriter, header: number, status: number, requestId: number): void {
  setFrameHeader(out.view, header, Kind.response, status, requestId);
  endFrame(out, header);
}

/** Answers all frames from offset `from` on with an unknown outcome. `start` is the start of the batch. */
export function answerRest(view: DataView, start: number, from: number, runs: readonly ReplyRun[]): void {
  let at = from;
  for (const { end, out } of runs) {
    for (; at < start + end; at = frameEndInView(view, at)) {
      if (out === null) continue;
      const header = out.position;
      out.ensure(FRAME_HEADER_BYTES);
      out.position = header + FRAME_HEADER_BYTES;
      writeNil(out);
      finishResponse(out, header, Status.unknown, view.getUint32(at + REQUEST_ID_AT, true));
    }
  }
}

/** Writes the answer to a malformed frame, and returns its status. */
export function malformed(out: ByteWriter, message: string): number {
  writeText(out, message);
  return Status.malformed;
}

/** Replaces the answer to a command that has run with an error. */
export function writeTooLarge(out: ByteWriter, answerBytes: number, maxBytes: number): void {
  const message = `it ran, but its answer is too large: ${answerBytes} bytes, and a node gives ${maxBytes} at most`;
  writeValue(out, { code: 'TOO_LARGE', message });
}

/** Writes the response to a query that needed a bad page: ask again, ask another node, or give up. */
export function refuseUnread(out: ByteWriter, requestId: number, page: BadPage): void {
  const { missing } = page;
  if (awaitsDescriptor(page)) {
    const text =
      'this node has no free file descriptor to read its data: close files, or raise the limit (ulimit -n)';
    encodeErrorResponse(out, requestId, Status.shuttingDown, 'BUSY', text);
  } else if (missing === null) {
    const text = "a page on this node's disk cannot be read, and is being repaired";
    encodeErrorResponse(out, requestId, Status.busy, 'BUSY', text, true);
  } else if (missing.isLost) encodeErrorResponse(out, requestId, Status.refused, 'DATA_LOST', missing.text);
  else encodeErrorResponse(out, requestId, Status.shuttingDown, 'BUSY', missing.text, true);
}

/** Writes the answer to a command whose data no node can read. Sessions keep it, so its bytes must never change. */
export function refuseLost(out: ByteWriter): number {
  const message = 'the command needs data that no running node can read; `cordwood explain` names it';
  writeValue(out, { code: 'DATA_LOST', message, recorded: true });
  return Status.refused;
}

/** Like `refuseLost`, for a command that has run without its data: see `MachineContext.withholdAnswer`. */
export function writeLostAnswer(out: ByteWriter): number {
  const message =
    'the answer was lost while the nodes recovered from damage, so nothing was handed over. What was taken returns when its lease ends';
  writeValue(out, { code: 'DATA_LOST', message });
  return Status.refused;
}

/** Maximum number of bytes of an answer that are hashed. */
const MAX_FOLDED_BYTES = 24;

/**
 * Adds an answer to a running, signed hash of 32 bits (FNV-1a over its status, its length and its first bytes). The text
 * of a refusal is left out, because it may differ between versions of a program or of Node: a single different letter
 * would stop a cluster that is upgraded node by node. The package's own texts must still never change: see `shared/refusals.ts`.
 */
export function fold(hash: number, status: number, b: Uint8Array, start: number, end: number): number {
  let h = Math.imul(hash ^ status, 0x01000193);
  if (isRefusal(status)) return h;
  h = Math.imul(h ^ (end - start), 0x01000193);
  const until = end - start > MAX_FOLDED_BYTES ? start + MAX_FOLDED_BYTES : end;
  for (let i = start; i < until; i++) h = Math.imul(h ^ b[i]!, 0x01000193);
  return h;
}

/** Returns a checksum of a whole answer. As in `fold`, the text of a refusal is left out. */
export function checksumOf(status: number, b: Uint8Array, start: number, end: number): number {
  return isRefusal(status) ? status : crcOf(b, start, end, status);
}

/** Replaces `fold` and `checksumOf` from `UNORDERED_DIGESTS_LEVEL` on, if the machine runs a user's code. */
export function unorderedChecksumOf(status: number, b: Uint8Array, start: number, end: number): number {
  return isRefusal(status) ? status : mix(status, unorderedChecksum(b, start, end));
}

/** Returns the bytes of the reason in the body of a `badCommand`; null if it has none. */
export function reasonIn(b: Uint8Array, start: number, end: number): Uint8Array | null {
  if (strLength(b, start, end) < 0) return null;
  const text = b.subarray(start + headerBytes(b[start]!), end);
  const at = text.indexOf(REASON_SEPARATOR);
  return at < 0 ? null : text.subarray(at + 1);
}

function isRefusal(status: number): boolean {
  return status === Status.badCommand || status === Status.limit || status === Status.malformed;
}

/**
 * Maximum size of the answer to one query, including its frame's header. A client that receives more than it accepts
 * would close the connection, lose everything else on it, and ask again.
 */
const MAX_QUERY_ANSWER_BYTES = 64 << 20;

/** Highest status that a machine may return. */
const MAX_MACHINE_STATUS = 63;

export function isMachineStatus(status: number): boolean {
  return Number.isInteger(status) && status >= 0 && status <= MAX_MACHINE_STATUS;
}

/**
 * Lets the machine answer one whole query frame, `bytes[start, end)`, with a response frame. Queries change nothing, so
 * if the machine throws, only the client that asked is affected, and gets the error.
 */
export function answerQuery(
  machine: StateMachine,
  bytes: Uint8Array,
  start: number,
  end: number,
  out: ByteWriter,
  asked: ChangeMeta,
): void {
  const header = out.position;
  out.ensure(FRAME_HEADER_BYTES);
  out.position = header + FRAME_HEADER_BYTES;
  let status: number;
  try {
    status = askMachine(machine, bytes, start + FRAME_HEADER_BYTES, end, out, asked);
    if (!isMachineStatus(status)) throw new RangeError(`${status} is not a valid status of a machine`);
  } catch (error) {
    noteMistake(machine, 'query', error, 'request', bytes.subarray(start + FRAME_HEADER_BYTES, end));
    out.position = header + FRAME_HEADER_BYTES;
    writeText(out, joinReason(`The machine "${machine.name}" threw in query: ${thrownText(error)}`));
    status = Status.badCommand;
  }
  if (out.position - header > MAX_QUERY_ANSWER_BYTES) {
    out.position = header + FRAME_HEADER_BYTES;
    writeText(out, `The answer is larger than ${MAX_QUERY_ANSWER_BYTES >> 20} MiB: ask for less at a time.`);
    status = Status.badCommand;
  }
  finishResponse(out, header, status, frameRequestId(bytes, start));
}
