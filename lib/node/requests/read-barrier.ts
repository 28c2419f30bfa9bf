import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeQuery, frameFlags } from '../../../protocol/client/client-codec.ts';
import { ReadLevel, Status } from '../../../protocol/constants.ts';
import { CordwoodError, errorCodeOfStatus } from '../../../protocol/errors.ts';
import type { Runtime } from '../../util/runtime.ts';
import type { Sink } from '../loop/sink.ts';

const NOTHING = new Uint8Array(0);
/** Lower statuses are answers of state machines. */
const FIRST_NODE_STATUS = Status.sessionExpired;

/** The part of a node that answers queries; see `Requests`. */
export interface QueryTarget {
  query(bytes: Uint8Array, start: number, end: number, sink: Sink): void;
  detach(sink: Sink): void;
}

export interface BarrierLimits {
  readonly deadlineMs: number;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Resolves when this node has applied everything that was committed on any node at the time of the call. This is a
 * linearizable read with an empty query: whatever the machine answers, the answer comes after the barrier. A node whose
 * disk is full accepts no more entries. It answers only when there is space again, however long that takes.
 *
 * @throws CordwoodError `NO_LEADER`, `SHUTTING_DOWN`, …: ask again; `TIMEOUT`, `ABORTED`: the limits
 */
export function readBarrier(
  node: QueryTarget,
  runtime: Runtime,
  { deadlineMs, signal }: BarrierLimits,
): Promise<void> {
  return new Promise((resolve, reject) => {
    let settled = false;
    const settle = (error?: CordwoodError): void => {
      settled = true;
      cancelTimer();
      signal?.removeEventListener('abort', abort);
      if (error === undefined) resolve();
      else reject(error);
    };
    const giveUp = (error: CordwoodError): void => {
      if (settled) return;
      node.detach(sink);
      settle(error);
    };
    const abort = (): void => {
      giveUp(new CordwoodError('ABORTED', 'the call was aborted', { cause: signal?.reason }));
    };
    const late = (): void => {
      giveUp(
        new CordwoodError('TIMEOUT', 'this node does not have everything that was acknowledged in time'),
      );
    };
    const sink: Sink = {
      out: new ByteWriter(),
      flush: () => {
        if (settled) return;
        const status = frameFlags(sink.out.take(), 0);
        const code = status < FIRST_NODE_STATUS ? undefined : errorCodeOfStatus(status);
        settle(code === undefined ? undefined : new CordwoodError(code, 'no leader has confirmed the read'));
      },
    };
    // Input is read before timers run: an answer that a turn is about to give is better than a timeout.
    const cancelTimer = runtime.timer(Math.max(0, deadlineMs - runtime.now()), () => {
      runtime.defer(late);
    });
    signal?.addEventListener('abort', abort);
    const frame = new ByteWriter();
    encodeQuery(frame, 1, ReadLevel.linearizable, NOTHING);
    node.query(frame.buffer, 0, frame.position, sink);
  });
}
