import { asBuffer, ByteWriter, copyOf, readU16 } from '../../../../protocol/byte-writer.ts';
import { encodeErrorResponse, frameKind, frameRequestId } from '../../../../protocol/client/client-codec.ts';
import { FRAME_HEADER_BYTES, Kind, Limits, Status } from '../../../../protocol/constants.ts';
import { crcOf } from '../../../../protocol/crc.ts';
import { type ErrorCode, errorCodeOfStatus } from '../../../../protocol/errors.ts';
import { refusalFor } from '../../../node/4-serve-requests/shortage/policy.ts';
import { Merged } from '../operations.ts';
import { encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { CommandReader } from '../../../bytes/command-reader.ts';
import { canElect, isMember } from '../../../core/quorum.ts';
import type { NodeId } from '../../../core/types.ts';
import { finishResponse } from '../../../machine/sessions/response-frame.ts';
import type { CommonDeps } from '../../../node/1-sensors/common-deps.ts';
import type { MemoryGuard } from '../../../node/4-serve-requests/shortage/memory-guard.ts';
import type { SpaceGuard } from '../../../node/1-sensors/disk-space/space-guard.ts';
import { type Recipient, recipientOf, Replies, type Sink } from '../../../node/0-base/loop/replies.ts';
import { HeldAnswers } from './held-answers.ts';
import type { RemovalFence } from './removal-fence.ts';
import { emptyCrdts, type CrdtState, type StoredCrdts } from './crdt-files.ts';
import type { AntiEntropy } from './anti-entropy.ts';
import { writeAnswer } from './remembered-keys.ts';

/** The first byte of a msgpack array with two elements. */
const PAIR = 0x92;

/** Why no change can be made now. Nothing was changed. */
interface WriteRefusal {
  readonly status: Status;
  readonly message: string;
  /** Default: that of the status. */
  readonly code?: ErrorCode;
}

const STOPPING: WriteRefusal = { status: Status.shuttingDown, message: 'the node is stopping' };
const LEAVING: WriteRefusal = {
  status: Status.shuttingDown,
  message: 'this node is being removed from the cluster',
};
const NOT_JOINED: WriteRefusal = {
  status: Status.noLeader,
  message: 'this node has a new data directory, and the cluster has not accepted it yet',
};
const DISK_LOW: WriteRefusal = { status: Status.diskFull, message: 'the disk of this node is nearly full' };
export const NO_ROOM: WriteRefusal = {
  status: Status.diskFull,
  message: 'this node cannot open its CRDT data until its disk has free space',
};
const UNSAVED: WriteRefusal = {
  status: Status.busy,
  message: 'CRDT data files are missing, and this node has not been able to rewrite them yet',
};
const NO_FILES: WriteRefusal = { status: Status.unsupported, message: 'this node cannot store CRDT data' };
const TOO_MANY: WriteRefusal = {
  status: Status.busy,
  message: 'too many requests are waiting for this node to open its CRDT data: try again later',
};
const BAD_KEY: WriteRefusal = { status: Status.malformed, message: 'the idempotency key is malformed' };
const KEY_REUSED: WriteRefusal = {
  status: Status.keyReused,
  message: 'this idempotency key was used for another request: use a new key for each distinct request',
};

/** Requests that may wait while the journal is opened for the first time. */
const MAX_WAITING_BYTES: number = 8 << 20;

export interface CrdtRequestsDeps extends Pick<
  CommonDeps,
  'id' | 'runtime' | 'core' | 'registry' | 'connected'
> {
  readonly space: Pick<SpaceGuard, 'low'>;
  readonly memory: Pick<MemoryGuard, 'refusal'>;
}

type OpenData = StoredCrdts & {
  readonly sync: Pick<AntiEntropy, 'madeHere'>;
  readonly compaction?: { readonly isUnsaved: boolean };
};

/**
 * Executes clients' requests for CRDT data, without asking other nodes. An answer is sent when everything
 * that it shows is on this node's disk, so nothing that a client has seen can vanish.
 */
export class CrdtRequests {
  readonly replies: Replies;
  readonly #deps: CrdtRequestsDeps;
  readonly #fence: Pick<RemovalFence, 'isClosed'>;
  readonly #openSoon: (() => void) | null;
  #open: OpenData | null = null;
  /** Answers reads until the data is open. It is kept, because making one takes over 100 KB. */
  #empty: CrdtState | null = null;
  #isAccepted = false;
  #isClosed = false;
  #obstacle: WriteRefusal | null = null;
  readonly #waiting: { readonly frame: Uint8Array; readonly recipient: Recipient }[] = [];
  #waitingBytes = 0;
  readonly #soon = new HeldAnswers();
  #isDeferred = false;
  readonly #body = new ByteWriter(256);
  readonly #reader = new CommandReader(Merged);
  /** Members whose latest changes may be missing here. Every answer names them. */
  #unheard: { ids: readonly NodeId[]; bytes: Uint8Array } = { ids: [], bytes: encodeValue([]) };

  /** @param openSoon opens the files; null if this node can have none */
  constructor(deps: CrdtRequestsDeps, fence: Pick<RemovalFence, 'isClosed'>, openSoon: (() => void) | null) {
    this.#deps = deps;
    this.#fence = fence;
    this.#openSoon = openSoon;
    this.replies = new Replies(deps.id);
  }

  /** Why the journal cannot be opened now; null if nothing prevents it. */
  get obstacle(): WriteRefusal | null {
    return this.#obstacle;
  }

  /** Refuses all requests until `open` is called. Reads would miss data that this node has, or knows of. */
  refuseUntilOpen(obstacle: WriteRefusal): void {
    this.#obstacle = obstacle;
    this.#handleWaiting();
  }

  /** Why this node accepts no changes now; null if it does. */
  get refusal(): WriteRefusal | null {
    const { space } = this.#deps;
    if (this.#isClosed) return STOPPING;
    if (this.#fence.isClosed) return this.#namingRemoval(LEAVING);
    if (this.#obstacle !== null) return this.#obstacle;
    if (this.#open?.compaction?.isUnsaved === true) return UNSAVED;
    return this.#whyNotMember() ?? (space.low ? DISK_LOW : null);
  }

  /** Handles one whole frame, whose header has been checked. */
  handle(bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    const isRead = frameKind(bytes, start) === Kind.mergedRead;
    const open = this.#open;
    // A read must not create files on every node.
    const waits = open === null && (!isRead || this.#waiting.length > 0 || this.#obstacle !== null);
    // A change that would be refused may be a retry of an applied change, so `#write` checks it after its
    // idempotency key.
    const outsider = isRead || open === null ? this.#whyNotMember() : null;
    const refusal = outsider ?? (this.#isClosed ? STOPPING : waits ? this.#whyNoWait() : null);
    if (refusal !== null) {
      this.replies.refuseRun(bytes, start, end, sink, refusal.status, refusal.message, refusal.code);
      this.replies.flush();
    } else if (waits) {
      this.#waiting.push({ frame: copyOf(bytes, start, end), recipient: recipientOf(sink) });
      this.#waitingBytes += end - start;
      this.#openSoon!();
    } else if (isRead) this.#read(open, bytes, start, end, sink);
    else this.#write(open!, bytes, start, end, sink);
  }

  open(data: OpenData): void {
    this.#open = data;
    this.#empty = null;
    this.#obstacle = null;
    this.#handleWaiting();
  }

  close(): void {
    this.#isClosed = true;
    this.#handleWaiting();
  }

  #handleWaiting(): void {
    this.#waitingBytes = 0;
    for (const { frame, recipient } of this.#waiting.splice(0))
      if (recipient.sink !== null) this.handle(frame, 0, frame.length, recipient.sink);
  }

  /**
   * Refuses all requests if this node does not belong to the cluster. Others might never get the changes that it accepts,
   * and after the loss of its directory, it would answer that every counter is 0. Clients then look for another node.
   */
  #whyNotMember(): WriteRefusal | null {
    const { core, id, registry } = this.#deps;
    const message = isMember(core.config, id)
      ? registry.eviction?.message
      : 'this node is not a member of the cluster';
    if (message !== undefined) return this.#namingRemoval({ status: Status.noLeader, message });
    return this.checkAccepted() ? null : NOT_JOINED;
  }

  /** Once the node knows of its removal, it says so, and a client that has no other node need not retry. */
  #namingRemoval(refusal: WriteRefusal): WriteRefusal {
    const { removal } = this.#deps.registry;
    return removal === null ? refusal : { status: refusal.status, code: 'NODE_REMOVED', message: removal };
  }

  /**
   * Whether the cluster has accepted this node's directory. A node with an empty directory is a member
   * according to its options, even if it has lost its earlier directory. One peer's welcome proves nothing,
   * because that peer may be empty too. Acceptance needs log entries or CRDTs from another node, or
   * connections to an election quorum.
   */
  checkAccepted(): boolean {
    const { connected, core, id: own } = this.#deps;
    return (this.#isAccepted ||=
      this.#open !== null ||
      core.lastIndex > 0 ||
      core.quarantined ||
      (isMember(core.config, own) && canElect(core.config, (id) => id === own || connected.has(id))));
  }

  #whyNoWait(): WriteRefusal | null {
    if (this.#openSoon === null) return NO_FILES;
    if (this.#obstacle !== null) return this.#obstacle;
    return this.#waitingBytes > MAX_WAITING_BYTES ? TOO_MANY : null;
  }

  #read(open: OpenData | null, bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    // Changes that are only in memory here came from other nodes, and are on their disks.
    const answers = open?.journal.isOwnBehind === true ? open.journal.batch.answers : this.#answersSoon();
    const { data } = open ?? (this.#empty ??= emptyCrdts());
    this.#body.clear();
    const status = data.query(bytes, start + FRAME_HEADER_BYTES, end, this.#body);
    this.#respond(answers.out, status, frameRequestId(bytes, start));
    answers.wrote(sink);
  }

  /**
   * Returns the buffer for answers that are sent when the I/O that is ready has been read. If they were sent at once, a
   * client in this process that keeps asking until another node's change has arrived would prevent this node from ever
   * reading that change.
   */
  #answersSoon(): HeldAnswers {
    if (this.#isDeferred) return this.#soon;
    this.#isDeferred = true;
    this.#deps.runtime.defer(() => {
      this.#isDeferred = false;
      this.#soon.release(this.replies);
      this.replies.flush();
    });
    return this.#soon;
  }

  #write(open: OpenData, bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    const requestId = frameRequestId(bytes, start);
    const body = start + FRAME_HEADER_BYTES;
    const isKeyed = frameKind(bytes, start) === Kind.keyedMergedWrite;
    const command = isKeyed && end - body >= 2 ? body + 2 + readU16(bytes, body) : body;
    const outcome = isKeyed
      ? this.#applyOnce(open, bytes, body + 2, command, end)
      : (this.#refusalOf(bytes, body, end) ?? this.#apply(open, bytes, body, end));
    // On a full disk, the changes of other nodes wait for space. A refusal or a remembered answer must not
    // wait behind them.
    const mustWait = typeof outcome === 'number' && (!this.#deps.space.low || open.journal.isOwnBehind);
    const answers = mustWait ? open.journal.batch.answers : this.#answersSoon();
    if (typeof outcome === 'number') this.#respond(answers.out, outcome, requestId);
    else {
      const { status, code = errorCodeOfStatus(status) ?? 'MALFORMED', message } = outcome;
      encodeErrorResponse(answers.out, requestId, status, code, message);
    }
    answers.wrote(sink);
  }

  #refusalOf(bytes: Uint8Array, command: number, end: number): WriteRefusal | null {
    const ofNode = this.refusal;
    if (ofNode !== null) return ofNode;
    if (command < end && this.#reader.makesRoom(bytes, command, end)) return null;
    const { refusal } = this.#deps.memory;
    return refusal === null ? null : refusalFor({ of: 'memory', what: refusal }, 'addsData');
  }

  /** Applies a command; its answer is then in `#body`. Returns the status. */
  #apply({ data, journal, sync }: OpenData, bytes: Uint8Array, start: number, end: number): number {
    const { batch } = journal;
    const at = batch.changes.position;
    this.#body.clear();
    const status = data.apply(bytes, start, end, this.#deps.runtime.wallNow(), this.#body, batch.changes);
    sync.madeHere(at);
    return status;
  }

  /**
   * Like `#apply`, unless the key has been used. In that case, the command was sent again, and gets the first answer,
   * even if this node accepts no changes now.
   */
  #applyOnce(
    open: OpenData,
    bytes: Uint8Array,
    keyAt: number,
    start: number,
    end: number,
  ): number | WriteRefusal {
    if (start <= keyAt || start - keyAt > Limits.maxIdempotencyKeyBytes || start > end) return BAD_KEY;
    const key = asBuffer(bytes).toString('latin1', keyAt, start);
    const command = crcOf(bytes, start, end);
    const known = open.keys.get(key);
    const body = this.#body;
    if (known !== undefined) {
      body.clear();
      body.bytes(known.body);
      return known.command === command ? known.status : KEY_REUSED;
    }
    const refusal = this.#refusalOf(bytes, start, end);
    if (refusal !== null) return refusal;
    const timeMs = Math.floor(this.#deps.runtime.wallNow());
    const { batch } = open.journal;
    const at = batch.changes.position;
    body.clear();
    const { status, change, displacedMs } = open.data.applyKeyed(
      bytes,
      start,
      end,
      timeMs,
      body,
      batch.changes,
    );
    open.sync.madeHere(at);
    const run = { node: this.#deps.id, timeMs, change, displacedMs, isUndone: false };
    const runs = status === Status.ok ? [run] : [];
    const answer = { timeMs, command, status, body: copyOf(body.buffer, 0, body.position), runs };
    open.keys.add(key, answer);
    writeAnswer(batch.notes, key, answer);
    return status;
  }

  /** Writes the answer that is in `#body` as a frame. */
  #respond(out: ByteWriter, status: number, requestId: number): void {
    const header = out.position;
    out.ensure(FRAME_HEADER_BYTES);
    out.position = header + FRAME_HEADER_BYTES;
    if (status === Status.ok) out.u8(PAIR);
    out.bytes(this.#body.buffer, 0, this.#body.position);
    if (status === Status.ok) out.bytes(this.#unheardBytes());
    finishResponse(out, header, status, requestId);
  }

  #unheardBytes(): Uint8Array {
    const { connected, core, id: own } = this.#deps;
    const { members } = core.config;
    const isUnheard = (id: NodeId): boolean => id !== own && !connected.has(id);
    const old = this.#unheard.ids;
    // Compare the IDs. A count is not enough, because nodes that are not members may be connected too.
    let count = 0;
    if (!members.every(({ id }) => !isUnheard(id) || old[count++] === id) || count < old.length) {
      const ids = members.map(({ id }) => id).filter(isUnheard);
      this.#unheard = { ids, bytes: encodeValue(ids) };
    }
    return this.#unheard.bytes;
  }
}
