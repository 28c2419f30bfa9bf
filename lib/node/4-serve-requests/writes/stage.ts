import type { Sink } from '../../0-base/loop/replies.ts';

/**
 * A step on the way of a write into the log: see `Admission`. A stage passes each frame to the next stage, holds a copy, or answers it.
 * It keeps no reference to `bytes`, which are valid only during the call.
 */
export interface Stage {
  submit(bytes: Uint8Array, start: number, end: number, sink: Sink): void;
}
