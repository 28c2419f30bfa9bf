import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeQuery, frameFlags } from '../../../protocol/client/client-codec.ts';
import { FRAME_HEADER_BYTES, ReadLevel, Status } from '../../../protocol/constants.ts';
import { CordwoodError, errorCodeOfStatus } from '../../../protocol/errors.ts';
import { decodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { type Finding, warning } from '../../util/finding.ts';
import type { CommonDeps } from '../common-deps.ts';
import type { Holds } from '../holds/holds.ts';
import { type ApplyBacklog, backlogText, BEHIND_MS } from '../loop/apply-backlog.ts';
import type { Sink } from '../loop/replies.ts';
import { STOPPING, type WaitLimits, waitUntil } from '../loop/turn-loop.ts';

/** Entries by which a node that keeps up may lag: several times what a leader has in flight. */
const MAX_LAG = 32;

interface CatchUpDeps extends BarrierDeps, Pick<CommonDeps, 'core' | 'electionTimeoutMs'> {
  readonly backlog: Pick<ApplyBacklog, 'entries' | 'ms'>;
  readonly links: { readonly isCutFromLeader: boolean };
  readonly holds: Pick<Holds, 'applyLimit' | 'isOutOfService' | 'stopsReads'>;
}

/**
 * Knows whether this node has caught up with the cluster. Knowing the leader is not enough: a rolling restart would stop
 * the next node while this one lacks most of the data, and writes would wait until it has all.
 */
export class CatchUp {
  readonly #deps: CatchUpDeps;
  /** Whether the present leader has confirmed that this node had everything. */
  #isConfirmed = false;
  #asking: Promise<boolean> | null = null;

  constructor(deps: CatchUpDeps) {
    this.#deps = deps;
  }

  /** Called when the leader is lost or another one is known: this node may have missed anything. */
  doubt(): void {
    this.#isConfirmed = false;
  }

  /**
   * Resolves to whether this node has caught up. If it cannot tell by itself, it makes a linearizable read, which must
   * end within half an election timeout. It does not always ask, because probes would keep an idle cluster awake.
   */
  check(): Promise<boolean> {
    const { core, electionTimeoutMs, holds, loop } = this.#deps;
    if (loop.stopped || holds.isOutOfService) return Promise.resolve(false);
    // Heartbeats do not tell a follower of the entries that it lacks.
    if (this.#deps.links.isCutFromLeader) return Promise.resolve(false);
    // A node that applies nothing answers no read, however few entries it lacks.
    const isHeld = holds.stopsReads || holds.applyLimit < core.commitIndex;
    // A leader quiesces only while all members have every entry.
    if (!isHeld && !this.#isBehind && (this.#isConfirmed || core.quiescent)) return Promise.resolve(true);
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

  findings(): Finding[] {
    if (!this.#isBehind) return [];
    const { entries, ms: backlogMs } = this.#deps.backlog;
    const time = backlogMs < BEHIND_MS ? '' : `, which will take ${backlogText(backlogMs)}`;
    const message = `this node is catching up, and has ${entries} committed entries left to apply${time}`;
    return [warning('node', 'CATCHING_UP', message, { data: { entries, backlogMs } })];
  }

  /** Entries count too, because a node that cannot apply any has no speed to measure. */
  get #isBehind(): boolean {
    const { backlog } = this.#deps;
    return backlog.entries > MAX_LAG || backlog.ms >= BEHIND_MS;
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
