import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { Pipeline } from '../../2-batch-writes/pipeline.ts';
import type { Sink } from '../../0-base/loop/replies.ts';
import type { MeasuredWrites } from './measured-writes.ts';
import type { Stage } from './stage.ts';
import type { WriteCheck } from './write-check.ts';

interface BatchShortcutDeps extends Pick<CommonDeps, 'core'> {
  readonly pipeline: Pick<Pipeline, 'batcher'>;
}

/**
 * Adds a run straight to the open batch if the later stages would do the same. Hundreds of connections may bring a write each between
 * two turns, and one decision serves them all. If a disk has filled up in the meantime, they are treated as if they had arrived a
 * moment earlier.
 */
export class BatchShortcut implements Stage {
  readonly #deps: BatchShortcutDeps;
  readonly #next: Stage;
  readonly #measure: MeasuredWrites;
  readonly #check: WriteCheck;

  constructor(deps: BatchShortcutDeps, next: Stage, measure: MeasuredWrites, check: WriteCheck) {
    this.#deps = deps;
    this.#next = next;
    this.#measure = measure;
    this.#check = check;
  }

  submit(bytes: Uint8Array, start: number, end: number, sink: Sink): void {
    const { core, pipeline } = this.#deps;
    if (
      this.#check.isOpen &&
      core.role === 'leader' &&
      sink.ifTerm === undefined &&
      this.#measure.ignores(bytes, start, end)
    )
      pipeline.batcher.add(bytes, start, end, sink);
    else this.#next.submit(bytes, start, end, sink);
  }
}
