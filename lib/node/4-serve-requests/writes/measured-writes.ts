import { frameEnd, nonEmptyCommandStart } from '../../../../protocol/client/write-frame.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { Applier } from '../../3-apply-writes/apply/applier.ts';
import type { Pipeline, Submit } from '../../2-batch-writes/pipeline.ts';
import type { Sink } from '../../0-base/loop/replies.ts';
import type { DecodingLimit } from '../decoding-limit.ts';
import { HeldWrites } from './held-writes.ts';
import { refuseUnlessRepeat, type RefusingDeps } from './refuse-writes.ts';
import type { Stage } from './stage.ts';

export interface MeasuringDeps extends RefusingDeps, Pick<CommonDeps, 'core' | 'loop'> {
  readonly applier: Pick<Applier, 'applied'>;
  readonly decodingLimit: DecodingLimit;
  readonly pipeline: Pick<Pipeline, 'batcher'>;
}

/**
 * Applies `DecodingLimit` to the writes of a leader. A client sends the pieces of a staged call together with the command that
 * runs it, so that command waits here until the pieces are applied and can be measured. All later writes wait behind it: they
 * must keep their order, and could otherwise replace a piece after it was measured.
 */
export class MeasuredWrites implements Stage {
  readonly #deps: MeasuringDeps;
  readonly #next: Stage;
  readonly #held = new HeldWrites();
  /** The entry that the held writes wait for; null while earlier commands have no entry yet. */
  #awaitedIndex: number | null = null;

  constructor(deps: MeasuringDeps, next: Stage) {
    this.#deps = deps;
    this.#next = next;
  }

  get heldBytes(): number {
    return this.#held.bytes;
  }

  /** Whether `submit` would pass this run on unchanged. */
  ignores(bytes: Uint8Array, start: number, end: number): boolean {
    return this.#held.bytes === 0 && this.#deps.decodingLimit.nextToMeasure(bytes, start, end) === end;
  }

  submit(bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    const { decodingLimit, loop, state } = this.#deps;
    let from = start;
    while (from < end && this.#held.bytes === 0) {
      const at = decodingLimit.nextToMeasure(bytes, from, end);
      if (at > from) this.#next.submit(bytes, from, at, sink);
      if (at === end) return;
      if (from === start) sink.answerTogether?.(bytes, start, end);
      from = at;
      const next = frameEnd(bytes, at);
      const command = nonEmptyCommandStart(bytes, at, next);
      if (decodingLimit.runsStaged(bytes, command, next) && !this.#arePiecesApplied()) break;
      // A command that has run under a leader with a larger heap is not decoded again, and must get its response.
      const refusal = state.isRepeat(bytes, at) ? null : decodingLimit.refusalOf(bytes, command, next);
      if (refusal === null) this.#next.submit(bytes, at, next, sink);
      else refuseUnlessRepeat(this.#deps, bytes, at, next, sink, refusal);
      from = next;
    }
    if (from < end) this.#held.add(bytes, from, end, sink, loop.now);
  }

  /** Called at the end of a turn. Writes that need not wait any longer go to `earlier`, because this node may no longer lead. */
  review(earlier: Stage): void {
    if (this.#held.bytes === 0) return;
    const { core, loop, pipeline } = this.#deps;
    if (pipeline.batcher.queuedCommands === 0) this.#awaitedIndex ??= core.lastIndex;
    if (core.role === 'leader' && !this.#arePiecesApplied()) return;
    this.release((...run) => earlier.submit(...run));
    loop.wake();
  }

  /** Passes all held writes to `submit`. */
  release(submit: Submit): void {
    this.#held.drain(Infinity, submit);
    this.#awaitedIndex = null;
  }

  /** Whether all commands that this leader has accepted or inherited are applied. Timers may have added entries since. */
  #arePiecesApplied(): boolean {
    const { applier, core, pipeline } = this.#deps;
    return pipeline.batcher.queuedCommands === 0 && applier.applied >= (this.#awaitedIndex ?? core.lastIndex);
  }
}
