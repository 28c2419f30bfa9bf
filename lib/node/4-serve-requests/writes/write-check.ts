import { frameEnd, keyOf, nonEmptyCommandStart } from '../../../../protocol/client/write-frame.ts';
import { GIVE_BACK_KEY_PREFIX, Status } from '../../../../protocol/constants.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { RequestRefusal } from '../../0-base/holds/node-hold.ts';
import type { Pipeline } from '../../2-batch-writes/pipeline.ts';
import type { Sink } from '../../0-base/loop/replies.ts';
import type { Activation } from '../members/activation.ts';
import { type MissingCopiesDeps, missingCopies } from '../shortage/missing-copies.ts';
import { judge, judgeCacheWrite } from '../shortage/policy.ts';
import type { NodeShortage } from '../shortage/shortages.ts';
import { refuseUnlessRepeat, refuseWrites, type RefusingDeps } from './refuse-writes.ts';
import type { Stage } from './stage.ts';
import { toleratesRefusal } from './tolerates-refusal.ts';

const GIVE_BACK = Buffer.from(GIVE_BACK_KEY_PREFIX);

export interface WriteCheckDeps
  extends MissingCopiesDeps, RefusingDeps, Pick<CommonDeps, 'holds' | 'loop' | 'quiescence' | 'machine'> {
  readonly pipeline: Pipeline;
  readonly shortage: Pick<NodeShortage, 'current' | 'cacheLimit'>;
  readonly activation: Activation;
}

/**
 * Adds a leader's writes to the open batch. It refuses those that a hold or a shortage forbids, that need a level which cannot be
 * activated, or that too few members could store.
 */
export class WriteCheck implements Stage {
  readonly #deps: WriteCheckDeps;
  /** The turn after which this node was last found to lead, with nothing that would keep any write out of the log. */
  #openAfterTurn = -1;

  constructor(deps: WriteCheckDeps) {
    this.#deps = deps;
  }

  /** Whether a write has found no obstacle since the last turn. */
  get isOpen(): boolean {
    return this.#openAfterTurn === this.#deps.loop.turns;
  }

  submit(bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    const { activation, holds, loop, machine, pipeline, shortage, state } = this.#deps;
    const { proposalRefusal } = holds;
    if (proposalRefusal !== null) {
      refuseWrites(this.#deps, bytes, start, end, sink, proposalRefusal);
      return;
    }
    const { current: full, cacheLimit } = shortage;
    const { isGated } = activation;
    const { commandCheck } = holds;
    const missing = missingCopies(this.#deps);
    const uncommittable = missing && { status: Status.noLeader, message: missing.message };
    if (full === null && cacheLimit === null && commandCheck === null && !isGated && missing === null) {
      this.#openAfterTurn = loop.turns;
      pipeline.batcher.add(bytes, start, end, sink);
      return;
    }
    // A follower that has space again reports that only in a turn.
    if (missing !== null) this.#deps.quiescence.end();
    // The frames between two refused ones enter the batch together.
    let from = start;
    const objectionTo = (at: number, next: number): RequestRefusal | null => {
      const command = nonEmptyCommandStart(bytes, at, next);
      if (full !== null || cacheLimit !== null) {
        const inFlightBytes = pipeline.bytes + at - from;
        const write = { bytes, start: command, end: next, isGiveBack: isGiveBack(bytes, at), inFlightBytes };
        const refusal =
          (full && judge(full, machine, write)) ??
          (cacheLimit && judgeCacheWrite(cacheLimit, machine, write));
        if (refusal !== null) return refusal;
      }
      if (command < 0) return null;
      if (uncommittable !== null && toleratesRefusal(state, bytes, at)) return uncommittable;
      // The retry of an executed pop must get its answer, even if the next value is lost.
      const isChecked = commandCheck !== null && !state.isRepeat(bytes, at);
      return (
        (isChecked ? commandCheck(bytes, command, next) : null) ??
        (isGated ? activation.activateFor(bytes, command, next) : null)
      );
    };
    for (let at = start, next: number; at < end; at = next) {
      next = frameEnd(bytes, at);
      const objection = objectionTo(at, next);
      if (objection === null) continue;
      if (at > from) pipeline.batcher.add(bytes, from, at, sink);
      from = next;
      sink.answerTogether?.(bytes, start, end);
      const known = objection === uncommittable ? state.answerOfRepeat(bytes, at) : undefined;
      refuseUnlessRepeat(this.#deps, bytes, at, next, sink, objection, known);
    }
    if (end > from) pipeline.batcher.add(bytes, from, end, sink);
  }
}

function isGiveBack(bytes: Uint8Array, at: number): boolean {
  const prefix = keyOf(bytes, at)?.subarray(0, GIVE_BACK.length);
  return prefix !== undefined && GIVE_BACK.equals(prefix);
}
