import { CordwoodError } from '../../../protocol/errors.ts';
import type { Logger } from '../../util/logger.ts';
import { pause, type Runtime, systemRuntime, throwIfAborted } from '../../util/runtime.ts';

export interface Takeover {
  /** How long to wait; 0: not at all. */
  readonly takeoverMs: number;
  readonly logger: Logger;
  readonly signal: AbortSignal | undefined;
  /** Tells the process that has the directory that a successor waits, so that it passes its leadership on meanwhile. */
  readonly tellPredecessor: () => Promise<unknown>;
  readonly runtime?: Runtime;
}

const RETRY_MS = 50;

/**
 * Calls `open` until no other process has the directory any more. `pm2 reload`, hot reloading and overlapping
 * deployments start the new process before they end the old one.
 *
 * @throws CordwoodError `DIRECTORY_LOCKED` after `takeoverMs`, `ABORTED`
 */
export async function takeOver<T>(takeover: Takeover, open: () => Promise<T>): Promise<T> {
  const { takeoverMs, logger, signal, tellPredecessor, runtime = systemRuntime } = takeover;
  const deadlineMs = runtime.now() + takeoverMs;
  for (let isFirst = true; ; isFirst = false) {
    try {
      return await open();
    } catch (error) {
      if (!CordwoodError.is(error) || error.code !== 'DIRECTORY_LOCKED' || takeoverMs === 0) throw error;
      if (runtime.now() >= deadlineMs)
        throw new CordwoodError(error.code, `${error.message} (waited ${takeoverMs} ms)`, { cause: error });
      if (isFirst) {
        logger.info({ takeoverMs }, `waiting for the previous process to end: ${error.message}`);
        // Only once: two nodes whose successors both kept asking would pass the leadership back and forth.
        tellPredecessor().catch(() => undefined);
      }
    }
    await pause(runtime, RETRY_MS);
    throwIfAborted(signal, 'startup was aborted');
  }
}
