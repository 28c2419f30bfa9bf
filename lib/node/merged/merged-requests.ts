import { ByteWriter, copyOf, readU16 } from '../../../protocol/byte-writer.ts';
import { encodeErrorResponse, frameKind, frameRequestId } from '../../../protocol/client/client-codec.ts';
import { FRAME_HEADER_BYTES, Kind, Limits, Status } from '../../../protocol/constants.ts';
import { crcOf } from '../../../protocol/crc.ts';
import { type ErrorCode, errorCodeOfStatus } from '../../../protocol/errors.ts';
import { Merged } from '../../../protocol/machines/merged.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { CommandReader } from '../../bytes/command-reader.ts';
import type { NodeId } from '../../core/types.ts';
import { finishResponse } from '../../machine/sessions/response-frame.ts';
import { MergedData, replicaId } from '../../merge/index.ts';
import type { Runtime } from '../../util/runtime.ts';
import type { Sink } from '../loop/replies.ts';
import type { HeldAnswers } from './held-answers.ts';
import type { Journal } from './journal.ts';
import type { MergedState } from './merged-files.ts';
import { type Remembered, writeAnswer } from './remembered-keys.ts';

/** A msgpack array of two. */
const PAIR = 0x92;

/** Why no change can be made now. Nothing was changed. */
export interface WriteRefusal {
  readonly status: Status;
  readonly message: string;
  /** Default: that of the status. */
  readonly code?: ErrorCode;
}

export interface MergedRequestsParts {
  readonly state: MergedState;
  readonly journal: Journal;
  readonly runtime: Runtime;
  /** Returns why this node does not accept a change now; null if it does. */
  refusal(removes: boolean): WriteRefusal | null;
  /** Members whose latest changes may be missing here. */
  unheard(): readonly NodeId[];
  /** Called after each change. */
  readonly changed: () => void;
  /** Returns the buffer for answers that can be sent at once. */
  readonly answers: () => HeldAnswers;
}

/**
 * Carries out clients' requests for merged data, without asking other nodes. An answer is sent when everything that it
 * shows is on this node's disk, so nothing that a client has seen can vanish.
 */
export class MergedRequests {
  readonly #parts: MergedRequestsParts;
  readonly #body = new ByteWriter(256);
  readonly #reader = new CommandReader(Merged);
  #unheard: readonly NodeId[] | null = null;
  #encodedUnheard: Uint8Array = new Uint8Array(0);

  constructor(parts: MergedRequestsParts) {
    this.#parts = parts;
  }

  /** Takes one whole frame, whose header has been checked. */
  take(bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    const { journal, state } = this.#parts;
    const body = start + FRAME_HEADER_BYTES;
    const kind = frameKind(bytes, start);
    const isRead = kind === Kind.mergedRead;
    // Changes that are only in memory here came from other nodes, and are on their disks.
    const answers = isRead && !journal.isOwnBehind ? this.#parts.answers() : journal.batch.answers;
    if (isRead) {
      this.#body.clear();
      const status = state.data.query(bytes, body, end, this.#body);
      this.#respond(answers, status, frameRequestId(bytes, start), this.#body.buffer, this.#body.position);
    } else this.#write(answers, kind, bytes, start, end);
    answers.wrote(sink);
  }

  #write(answers: HeldAnswers, kind: number, bytes: Uint8Array, start: number, end: number): void {
    const requestId = frameRequestId(bytes, start);
    const body = start + FRAME_HEADER_BYTES;
    const command =
      kind === Kind.keyedMergedWrite && end - body >= 2 ? body + 2 + readU16(bytes, body) : body;
    const refusal = this.#parts.refusal(command < end && this.#reader.makesRoom(bytes, command, end));
    if (refusal !== null) this.#refuse(answers, requestId, refusal);
    else if (kind === Kind.keyedMergedWrite) this.#keyed(answers, bytes, body, end, requestId);
    else {
      const status = this.#apply(bytes, body, end);
      this.#respond(answers, status, requestId, this.#body.buffer, this.#body.position);
    }
  }

  /** Applies a command; its answer is then in `#body`. Returns the status. */
  #apply(bytes: Uint8Array, start: number, end: number): number {
    const { changed, journal, runtime, state } = this.#parts;
    const { batch } = journal;
    const at = batch.changes.position;
    this.#body.clear();
    const status = state.data.apply(bytes, start, end, runtime.wallNow(), this.#body, batch.changes);
    if (batch.changes.position === at) return status;
    batch.madeHere(at);
    changed();
    return status;
  }

  /**
   * Applies a command unless its key has been used. In that case, the command was sent again, and gets the first
   * answer.
   */
  #keyed(answers: HeldAnswers, bytes: Uint8Array, start: number, end: number, requestId: number): void {
    const { journal, runtime, state } = this.#parts;
    const keyBytes = end - start < 2 ? 0 : readU16(bytes, start);
    const commandAt = start + 2 + keyBytes;
    if (keyBytes === 0 || keyBytes > Limits.maxIdempotencyKeyBytes || commandAt > end) {
      this.#refuse(answers, requestId, {
        status: Status.malformed,
        message: 'the idempotency key is malformed',
      });
      return;
    }
    const key = Buffer.from(copyOf(bytes, start + 2, commandAt)).toString('latin1');
    const command = crcOf(bytes, commandAt, end);
    const known = state.keys.get(key);
    if (known !== undefined && known.command !== command) {
      this.#refuse(answers, requestId, {
        status: Status.keyReused,
        message: 'this idempotency key was used for another request',
      });
      return;
    }
    const answer = known ?? this.#run(bytes, commandAt, end, command, Math.floor(runtime.wallNow()));
    if (known === undefined) {
      state.keys.add(key, answer);
      writeAnswer(journal.batch.notes, key, answer);
    }
    this.#respond(answers, answer.status, requestId, answer.body, answer.body.length);
  }

  #run(bytes: Uint8Array, start: number, end: number, command: number, timeMs: number): Remembered {
    const status = this.#apply(bytes, start, end);
    return { timeMs, command, status, body: copyOf(this.#body.buffer, 0, this.#body.position) };
  }

  #respond({ out }: HeldAnswers, status: number, requestId: number, body: Uint8Array, length: number): void {
    writeResponse(out, status, requestId, body, length, this.#unheardBytes());
  }

  #refuse({ out }: HeldAnswers, requestId: number, { status, code, message }: WriteRefusal): void {
    encodeErrorResponse(out, requestId, status, code ?? errorCodeOfStatus(status) ?? 'MALFORMED', message);
  }

  #unheardBytes(): Uint8Array {
    const unheard = this.#parts.unheard();
    if (unheard !== this.#unheard) {
      this.#unheard = unheard;
      this.#encodedUnheard = encodeValue(unheard);
    }
    return this.#encodedUnheard;
  }
}

/** Answers a client's question on a node that has no merged data. */
export function answerWithout(
  bytes: Uint8Array,
  start: number,
  end: number,
  out: ByteWriter,
  unheard: readonly NodeId[],
): void {
  const body = new ByteWriter(64);
  const nothing = new MergedData({ replica: replicaId(0, new Uint8Array(12)) });
  const status = nothing.query(bytes, start + FRAME_HEADER_BYTES, end, body);
  writeResponse(out, status, frameRequestId(bytes, start), body.buffer, body.position, encodeValue(unheard));
}

function writeResponse(
  out: ByteWriter,
  status: number,
  requestId: number,
  body: Uint8Array,
  length: number,
  unheard: Uint8Array,
): void {
  const header = out.position;
  out.ensure(FRAME_HEADER_BYTES);
  out.position = header + FRAME_HEADER_BYTES;
  if (status === Status.ok) out.u8(PAIR);
  out.bytes(body, 0, length);
  if (status === Status.ok) out.bytes(unheard);
  finishResponse(out, header, status, requestId);
}
