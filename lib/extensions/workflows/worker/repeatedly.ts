import { clearTimeout, setTimeout } from 'node:timers';
import { isOutage } from '../../../client/outage.ts';
import type { WorkerContext } from './context.ts';

export const PAUSE_MS = 5000;

/**
 * Calls `look` at once and then every few seconds, until the returned function is called. It reports the
 * first error and continues, because somebody may grant a permission that is missing.
 */
export function repeatedly(
  { onError }: WorkerContext,
  look: (isOver: () => boolean) => Promise<void>,
): () => void {
  let timer: NodeJS.Timeout | undefined;
  let isOver = false;
  let hasReported = false;
  const repeat = (): void =>
    void look(() => isOver)
      .catch((error: unknown) => {
        if (isOver || isOutage(error) || hasReported) return;
        hasReported = true;
        onError(error, {});
      })
      .then(() => {
        if (!isOver) timer = setTimeout(repeat, PAUSE_MS).unref();
      });
  repeat();
  return () => {
    isOver = true;
    clearTimeout(timer);
  };
}
