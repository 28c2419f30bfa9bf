import { setTimeout as delay } from 'node:timers/promises';
import { StopSignals } from '../../lib/command-line/stop-signals.ts';

export const INTERVAL_MS = 400;

/**
 * Prints the output of `next` at intervals, until the user stops the command or the reader closes the output. The text
 * may contain terminal control sequences, so `next` must escape any data in it.
 *
 * @param pause resolves when the next output is due
 */
export async function printRepeatedly(
  next: () => string,
  pause: () => Promise<void> = () => delay(INTERVAL_MS),
): Promise<void> {
  // There is nothing to clean up, and a request to a paused node would delay the exit until its timeout.
  const signals = new StopSignals({ onStop: () => process.exit(0) });
  signals.listen();
  try {
    for (;;) {
      const text = next();
      if (text !== '' && (await new Promise((resolve) => process.stdout.write(text, resolve)))) return;
      await pause();
    }
  } finally {
    signals.close();
  }
}
