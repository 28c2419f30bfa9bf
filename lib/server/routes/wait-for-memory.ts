import type { ServerResponse } from 'node:http';
import { clearTimeout, setTimeout } from 'node:timers';
import { CordwoodError } from '../../../protocol/errors.ts';

/**
 * Waits for a reservation that is released when `outgoing` closes.
 *
 * @throws CordwoodError `BUSY` after `maxMs`, `CONNECTION_LOST` if the client has disconnected
 */
export function waitForMemory(
  settled: Promise<void>,
  outgoing: ServerResponse,
  maxMs: number,
): Promise<void> {
  return new Promise((resolve, reject) => {
    const busy = (): void =>
      reject(new CordwoodError('BUSY', 'too many large requests are in progress: retry later'));
    const timer = setTimeout(busy, maxMs);
    void settled.then(() => {
      clearTimeout(timer);
      if (outgoing.destroyed) reject(new CordwoodError('CONNECTION_LOST', 'the client disconnected'));
      else resolve();
    });
  });
}
