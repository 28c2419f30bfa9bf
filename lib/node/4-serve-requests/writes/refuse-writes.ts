import { encodeResponse, frameRequestId } from '../../../../protocol/client/client-codec.ts';
import { commandStart, keyOf } from '../../../../protocol/client/write-frame.ts';
import { Status } from '../../../../protocol/constants.ts';
import { InvariantError } from '../../../core/invariant.ts';
import type { RepeatedAnswer } from '../../../machine/sessions/keys/keyed-runner.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { RequestRefusal } from '../../0-base/holds/node-hold.ts';
import type { Sink } from '../../0-base/loop/replies.ts';

/** Limits the recorded answers in a sink's buffer: a short retry can have a long answer, and a run thousands of retries. */
const MAX_REPEATED_BYTES: number = 4 << 20;

export type RefusingDeps = Pick<CommonDeps, 'failed' | 'replies' | 'state'>;

export function refuseWrites(
  { failed, replies }: RefusingDeps,
  bytes: Uint8Array,
  start: number,
  end: number,
  sink: Sink,
  { status, message, code }: RequestRefusal,
  alone = false,
): void {
  // A throw would reach the code that reads the client's socket, and would not stop the node.
  if (status === Status.ok) failed(new InvariantError('INTERNAL', `a refusal reports success: ${message}`));
  else replies.refuseRun(bytes, start, end, sink, status, message, code, alone);
}

/**
 * Refuses one command, unless it has already run: then it gets the first answer, from its session or its key. That needs no
 * room, and a refusal would tell the caller that the command was not applied.
 */
export function refuseUnlessRepeat(
  deps: RefusingDeps,
  bytes: Uint8Array,
  at: number,
  next: number,
  sink: Sink,
  refusal: RequestRefusal,
  ofSession?: RepeatedAnswer,
): void {
  const { replies, state } = deps;
  const key = keyOf(bytes, at);
  const known =
    ofSession ??
    (key === null
      ? undefined
      : state.answerOfKey(key, state.digestOf(bytes, commandStart(bytes, at, next), next)));
  if (known === undefined) refuseWrites(deps, bytes, at, next, sink, refusal, refusal.status === Status.busy);
  else if (sink.out.position > MAX_REPEATED_BYTES) {
    replies.refuseRun(
      bytes,
      at,
      next,
      sink,
      Status.busy,
      'too many responses are waiting to be sent to this client: read them, and retry',
    );
  } else {
    encodeResponse(sink.out, frameRequestId(bytes, at), known.status as Status, known.body);
    replies.touch(sink);
  }
}
