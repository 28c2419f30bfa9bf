import type { GuessedEntry } from '../../../log/log-store.ts';
import type { Logger } from '../../../util/logger.ts';

/** Reports the recovered entries that are only likely to be right. */
export function logGuesses(logger: Logger, guessed: readonly Pick<GuessedEntry, 'index'>[]): void {
  for (const { index } of guessed)
    logger.error(
      { index },
      'recovered a log entry from two damaged blocks that contain identical copies of it',
    );
}
