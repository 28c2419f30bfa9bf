import { systemRuntime } from '../../util/runtime.ts';
import type { CommonDeps } from '../1-sensors/common-deps.ts';
import type { Pipeline } from '../2-batch-writes/pipeline.ts';

interface ExitDeps extends Pick<CommonDeps, 'core' | 'loop' | 'transport'> {
  readonly pipeline: Pick<Pipeline, 'batcher' | 'bytes' | 'isExiting'>;
}

/** The longest that an exit waits for the log's thread. A write that has reached the kernel survives the process. */
const WRITE_MS = 500;

/**
 * Gets the commands that a node has accepted out of its exiting process, so that finished jobs do not run again. A follower
 * sends what it has forwarded. A leader takes a last turn, and waits for its log, which may be the only one.
 */
export function flushAtExit({ core, loop, pipeline, transport }: ExitDeps): void {
  if (loop.stopped || loop.runtime !== systemRuntime) return;
  if (core.role !== 'leader') {
    transport.flush();
    return;
  }
  // Each worker of the process calls this.
  if (pipeline.isExiting && pipeline.batcher.queuedBytes === 0) return;
  pipeline.isExiting = true;
  if (pipeline.bytes === 0 || !loop.turnNow()) return;
  const never = new Int32Array(new SharedArrayBuffer(4));
  for (let ms = 0; ms < WRITE_MS && core.durableIndex < core.lastIndex; ms++) {
    Atomics.wait(never, 0, 0, 1);
    loop.pollLog();
  }
}
