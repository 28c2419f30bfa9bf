import type { MessagePort } from 'node:worker_threads';
import { CordwoodError, type ErrorCode, knownCode, messageOf } from '../../../protocol/errors.ts';
import type { EntryRange } from '../../../protocol/peer/peer-log-repair.ts';
import { diskError, diskErrorCode, systemError } from '../disk/disk-error.ts';
import { sendDirectAck } from './direct-ack-socket.ts';
import type {
  AckChannel,
  DirectAckTarget,
  LogDamage,
  LogHelp,
  LogSizes,
  LogSlice,
  LogWrite,
  NeededFiles,
  Recovery,
  SegmentStats,
  StoredSnapshot,
  UnsyncedNames,
} from '../log-store.ts';
import type { DiskSpace } from '../disk/disk.ts';
import type { SnapshotCall } from '../snapshots/remote-snapshots.ts';
import type { RingMemory } from './thread-ring.ts';
import type { ReadRange } from '../engine/log-scheduler.ts';

/** Parameters with which a log thread is started. */
export interface LogThreadTask {
  readonly port: MessagePort;
  readonly ring: RingMemory;
  /** Memory in which the thread counts the bytes that recovery reads: one float64. */
  readonly done: SharedArrayBuffer;
  readonly path: string;
  readonly owner: number;
  readonly sizes: LogSizes;
  /** Set for a journal: a directory without a log gets an empty one. Otherwise that is an error. */
  readonly create: boolean;
  /** See `OpenOptions.peers`. */
  readonly peers?: readonly number[] | undefined;
}

/** Tells the thread that has started this one that it has taken its descriptors. See `WorkerThread`. */
export function signalStart(task: object): void {
  const { started } = task as { readonly started?: SharedArrayBuffer };
  if (started === undefined) return;
  const word = new Int32Array(started);
  Atomics.store(word, 0, 1);
  Atomics.notify(word, 0);
}

export interface SnapshotThreadTask {
  readonly port: MessagePort;
  readonly path: string;
  readonly owner: number;
  /** Number of the first writer or reader. Above 1, the thread replaces one that has died. */
  readonly firstHandle: number;
}

/**
 * An append is one flat array of numbers, which is sent through the ring instead of the port:
 * ```
 * ticket, first, last, hasHardState, term, vote, hasReset, resetIndex, resetTerm, hasAck, ackTerm, ackMatch,
 * id of the memory shared for the socket (0: none was lent), its file descriptor, then for each record buffer:
 * id of its SharedArrayBuffer, offset, length
 * ```
 * A buffer that is not shared has id 0, and its bytes travel in a `loose` message just before, in order.
 */
export type AppendMessage = readonly number[];
const APPEND_FIELDS = 14;

/**
 * Bytes in a message. Deno searches each message for ports, property by property, and so visits every element of a
 * `Uint8Array`: reading a snapshot or a part of the log blocked the node for long enough to cause elections.
 */
export type PortBytes = DataView;

export function fromPortBytes({ buffer, byteOffset, byteLength }: PortBytes): Uint8Array {
  return new Uint8Array(buffer, byteOffset, byteLength);
}

export type PortSlice = Omit<LogSlice, 'bytes'> & { readonly bytes: PortBytes };

export type ToLogThread =
  | { readonly kind: 'share'; readonly id: number; readonly buffer: SharedArrayBuffer }
  | { readonly kind: 'forget'; readonly id: number }
  | { readonly kind: 'loose'; readonly bytes: PortBytes }
  | {
      readonly kind: 'read';
      readonly id: number;
      readonly range: Omit<ReadRange, 'into'>;
      readonly into: PortBytes | null;
    }
  | { readonly kind: 'compact'; readonly through: number }
  | { readonly kind: 'vacuum'; readonly id: number; readonly begins: boolean }
  | { readonly kind: 'checkSpace'; readonly neededBytes: number }
  | { readonly kind: 'quarantine'; readonly id: number; readonly reason: string | null }
  | { readonly kind: 'checkFiles'; readonly id: number; readonly needed: NeededFiles }
  | { readonly kind: 'offer'; readonly id: number; readonly range: EntryRange }
  | { readonly kind: 'rebuild'; readonly id: number; readonly help: LogHelp }
  | { readonly kind: 'close' };

/** Messages from the log thread. Durable tickets come through the ring instead. */
export type FromLogThread =
  /** Sent first, while the log itself is still being read. */
  | { readonly kind: 'snapshots'; readonly latest: StoredSnapshot | null }
  | { readonly kind: 'opened'; readonly recovery: Recovery; readonly stats: SegmentStats }
  | { readonly kind: 'failed'; readonly error: PlainError }
  /** The result of the request with this id. */
  | ({ readonly kind: 'answer' } & CallOutcome)
  | { readonly kind: 'damage'; readonly damage: LogDamage }
  | { readonly kind: 'verified'; readonly sinceMs: number }
  | { readonly kind: 'space'; readonly space: DiskSpace }
  | { readonly kind: 'unsynced'; readonly where: UnsyncedNames }
  | { readonly kind: 'stats'; readonly stats: SegmentStats }
  /** The ring was full and has room again. */
  | { readonly kind: 'room' };

export type ToSnapshotThread =
  | { readonly kind: 'call'; readonly id: number; readonly call: SnapshotCall }
  | { readonly kind: 'write'; readonly id: number; readonly handle: number; readonly content: PortBytes }
  /** The newest snapshot; sent before any call. */
  | { readonly kind: 'latest'; readonly latest: StoredSnapshot | null }
  | { readonly kind: 'close' };

/** The result of a `read` is sent as `PortBytes`. */
export type FromSnapshotThread = CallOutcome & { readonly hasOpenFiles: boolean };

/** A thread's answer to the call with this id: its result, unless there is an error. */
export interface CallOutcome {
  readonly id: number;
  readonly result?: unknown;
  readonly error?: PlainError;
}

/** The calls that a thread has not answered yet. */
export class PendingCalls {
  readonly #waiting = new Map<number, { resolve(result: unknown): void; reject(error: Error): void }>();
  #nextId = 1;

  get isEmpty(): boolean {
    return this.#waiting.size === 0;
  }

  /** Makes a call, which `send` must pass to the thread with its id. */
  add(send: (id: number) => void): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const id = this.#nextId++;
      this.#waiting.set(id, { resolve, reject });
      send(id);
    });
  }

  settle({ id, result, error }: CallOutcome): void {
    if (error === undefined) this.#waiting.get(id)?.resolve(result);
    else this.#waiting.get(id)?.reject(fromPlainError(error));
    this.#waiting.delete(id);
  }

  rejectAll(error: Error): void {
    for (const waiting of this.#waiting.values()) waiting.reject(error);
    this.#waiting.clear();
  }
}

/** An error in the form that threads exchange: a port would strip the `code` from an instance of a class. */
export interface PlainError {
  readonly code: string;
  readonly message: string;
  /** The operating system's error code, if it was a disk error. */
  readonly diskCode: string | undefined;
}

export function toPlainError(error: unknown): PlainError {
  const message = messageOf(error);
  if (CordwoodError.is(error)) return { code: error.code, message, diskCode: diskErrorCode(error.cause) };
  return {
    code: error instanceof RangeError ? 'RangeError' : diskError(error).code,
    message,
    diskCode: diskErrorCode(error),
  };
}

export function fromPlainError(plain: PlainError): Error {
  if (plain.code === 'RangeError') return new RangeError(plain.message);
  const code: ErrorCode = knownCode(plain.code) ?? 'LOG_FAILED';
  const cause = plain.diskCode === undefined ? undefined : systemError(plain.diskCode, plain.message);
  return new CordwoodError(code, plain.message, { cause });
}

/** Encodes an append except for its buffers. `lent`: the socket for its ack, whose memory is number `memoryId`. */
export function encodeAppend(write: LogWrite, lent: DirectAckTarget | null, memoryId: number): number[] {
  const { hardState, resetTo, ack = null } = write;
  return [
    write.ticket,
    write.first,
    write.last,
    hardState === null ? 0 : 1,
    hardState === null ? 0 : hardState.term,
    hardState === null ? 0 : hardState.vote,
    resetTo === null ? 0 : 1,
    resetTo === null ? 0 : resetTo.index,
    resetTo === null ? 0 : resetTo.term,
    ack === null ? 0 : 1,
    ack === null ? 0 : ack.term,
    ack === null ? 0 : ack.match,
    memoryId,
    lent === null ? 0 : lent.fd,
  ];
}

/** Decodes an append. Buffers that were not shared are taken from `loose`, where their bytes arrived earlier. */
export function decodeAppend(
  message: AppendMessage,
  shared: ReadonlyMap<number, SharedArrayBuffer>,
  loose: Uint8Array[],
): LogWrite {
  const records: Uint8Array[] = [];
  for (let at = APPEND_FIELDS; at < message.length; at += 3) {
    const id = message[at]!;
    if (id === 0) records.push(loose.shift()!);
    else records.push(new Uint8Array(bufferOf(id, shared), message[at + 1], message[at + 2]));
  }
  return {
    ticket: message[0]!,
    hardState: message[3] === 0 ? null : { term: message[4]!, vote: message[5]! },
    resetTo: message[6] === 0 ? null : { index: message[7]!, term: message[8]! },
    first: message[1]!,
    last: message[2]!,
    records,
    ack:
      message[9] === 0
        ? null
        : { term: message[10]!, match: message[11]!, channel: channelOf(message, shared) },
  };
}

function channelOf(
  message: AppendMessage,
  shared: ReadonlyMap<number, SharedArrayBuffer>,
): AckChannel | null {
  const memoryId = message[12]!;
  if (memoryId === 0) return null;
  const lent: DirectAckTarget = { memory: new Int32Array(bufferOf(memoryId, shared)), fd: message[13]! };
  return { send: (frame) => sendDirectAck(lent, frame) };
}

function bufferOf(id: number, shared: ReadonlyMap<number, SharedArrayBuffer>): SharedArrayBuffer {
  const buffer = shared.get(id);
  if (buffer === undefined) throw new TypeError(`shared buffer ${id} was never registered with this thread`);
  return buffer;
}
