import { declaresOrder, frameKind } from '../../../../protocol/client/client-codec.ts';
import { isCommandKind } from '../../../../protocol/client/write-frame.ts';
import type { ReplicatedState } from '../../../machine/sessions/replicated-state.ts';

/** Whether the write frame at `at` is known to be a command of a client whose pipeline a retried refusal cannot reorder. */
export function toleratesRefusal(state: ReplicatedState, bytes: Uint8Array, at: number): boolean {
  return (
    declaresOrder(bytes, at) || (isCommandKind(frameKind(bytes, at)) && state.isOfOrderedSession(bytes, at))
  );
}
