import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeQuery, frameFlags } from '../../../protocol/client/client-codec.ts';
import { FRAME_HEADER_BYTES, ReadLevel, Status } from '../../../protocol/constants.ts';
import { CordwoodError, errorCodeOfStatus } from '../../../protocol/errors.ts';
import { decodeValue } from '../../../protocol/msgpack/msgpack.ts';
import type { CommonDeps } from '../common-deps.ts';
import type { Sink } from '../loop/replies.ts';
import { STOPPING, type WaitLimits, waitUntil } from '../loop/turn-loop.ts';

interface CatchUpDeps extends BarrierDeps, Pick<CommonDeps, 'electionTimeoutMs'> {}

/**
 * Knows whether this node has caught up with the cluster. Knowing the leader is not enough: a rolling restart would stop
 * the next node while this one lacks most of the data, and writes would wait until it has all.
 */
export class CatchUp {
  readonly #deps: CatchUpDeps;
  #isConfirmed = false;
  #asking: Promise<boolean> | null = null;

  constructor(deps: CatchUpDeps) {
    this.#deps = deps;
  }

  /** Called when the leader is lost or another one is known: this node may have missed anything. */
  doubt(): void {
    this.#isConfirmed = false;
  }

  /** Whether the present leader has confirmed that this node had everything. */
  get isConfirmed(): boolean {
    return this.#isConfirmed;
  }

  /** Resolves to whether a linearizable read ends within half an election timeout. Concurrent callers share the read. */
  confirm(): Promise<boolean> {
    const { electionTimeoutMs, loop } = this.#deps;
    this.#asking ??= readBarrier(this.#deps, { deadlineMs: loop.now + electionTimeoutMs / 2 })
      .then(
        () => (this.#isConfirmed = true),
        () => (this.#isConfirmed = false),
      )
      .finally(() => {
        this.#asking = null;
      });
    return this.#asking;
  }
}

const NOTHING = new Uint8Array(0);
/** Lower statuses are answers of state machines. */
const FIRST_NODE_STATUS = Status.sessionExpired;

export interface BarrierDeps extends Pick<CommonDeps, 'loop'> {
  /** Answers this node's own queries; see `Requests`. */
  readonly requests: {
    query(bytes: Uint8Array, start: number, end: number, sink: Sink): void;
    detach(sink: Sink): void;
  };
}

/**
 * Resolves when this node has applied everything that was committed on any node at the time of the call. This is a
 * linearizable read with an empty query: whatever the machine answers, the answer comes after the barrier. A node whose
 * disk is full accepts no more entries. It answers only when there is space again, however long that takes.
 *
 * @throws CordwoodError `NO_LEADER`, `SHUTTING_DOWN`, …: ask again; `TIMEOUT`, `ABORTED`: the limits
 */
export async function readBarrier({ loop, requests }: BarrierDeps, limits: WaitLimits): Promise<void> {
  const frame = new ByteWriter();
  encodeQuery(frame, 1, ReadLevel.linearizable, NOTHING);
  const sink: Sink = { out: new ByteWriter(), flush: () => undefined };
  requests.query(frame.buffer, 0, frame.position, sink);
  try {
    const late = 'this node did not catch up with the acknowledged writes in time';
    await waitUntil(loop, () => sink.out.position > 0, limits, late);
  } catch (error) {
    requests.detach(sink);
    throw error;
  }
  const status = frameFlags(sink.out.buffer, 0);
  const code = status < FIRST_NODE_STATUS ? undefined : errorCodeOfStatus(status);
  if (code === undefined) return;
  if (code === 'SHUTTING_DOWN') {
    // A repair refuses with the same status, so that clients go to another node.
    const body = decodeValue(sink.out.buffer.subarray(FRAME_HEADER_BYTES, sink.out.position)) as {
      code?: string;
      message: string;
    } | null;
    if (body?.code === 'BUSY') throw new CordwoodError('BUSY', body.message);
  }
  throw new CordwoodError(code, code === 'SHUTTING_DOWN' ? STOPPING : 'no leader has confirmed the read');
}
