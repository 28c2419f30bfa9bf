import { CordwoodError } from '../../protocol/errors.ts';
import { pause, type Runtime } from '../util/runtime.ts';
import { LinkedSignal } from './calls/linked-signal.ts';
import { isRetryable } from './retry.ts';

const FIRST_PAUSE_MS = 10;
const MAX_PAUSE_MS = 500;

/**
 * Runs a worker with a signal that also aborts once `isEmpty` has resolved to true. A check that gets no answer says nothing, so an
 * outage never ends the worker. If a check can never succeed, as without a permission, the worker stops and the result rejects.
 */
export async function workUntilEmpty(
  runtime: Runtime,
  signal: AbortSignal | undefined,
  isEmpty: (signal: AbortSignal) => Promise<boolean>,
  work: (signal: AbortSignal) => Promise<void>,
): Promise<void> {
  const stop = new LinkedSignal(signal);
  const isStopped = (): boolean => stop.signal.aborted;
  const watch = async (): Promise<{ readonly error: unknown } | null> => {
    for (let pauseMs = FIRST_PAUSE_MS; ; pauseMs = Math.min(2 * pauseMs, MAX_PAUSE_MS)) {
      await pause(runtime, pauseMs, stop.signal);
      try {
        if (isStopped() || (await isEmpty(stop.signal))) return null;
      } catch (error) {
        if (isStopped() || (CordwoodError.is(error) && error.code === 'CLOSED')) return null;
        if (!isRetryable(error)) return { error };
      }
    }
  };
  const watching = watch().finally(() => stop.abort());
  try {
    await work(stop.signal);
  } finally {
    stop.abort();
  }
  const failure = await watching;
  if (failure !== null) throw failure.error;
}
