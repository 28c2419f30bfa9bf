import type { NodeOptions } from '../../node/0-base/options/node-options.ts';
import { badOption, callback, checkOptions, logger as loggerRule } from '../../util/check-options.ts';
import { isolated } from '../../util/listeners.ts';
import type { Logger } from '../../util/logger.ts';

const NO_CODE = 'cannot be used with thread: true, because code cannot move to another thread';

/**
 * Returns the options of a node as its thread takes them. The node checks the others there.
 *
 * @throws CordwoodError `BAD_OPTION`
 */
export function optionsForThread(given: Partial<NodeOptions>): {
  readonly options: object;
  readonly logger: Logger | undefined;
} {
  const { thread: _, logger, onProgress, ...options } = given;
  const { machine, runtime, backupTo } = given;
  if (machine !== undefined)
    throw badOption(
      'machine',
      `${NO_CODE}: omit it to use the built-in data types, or omit the thread option`,
    );
  if (runtime !== undefined)
    throw badOption('runtime', `${NO_CODE}: omit the thread option in tests that need it`);
  if (typeof backupTo === 'object' && (backupTo as typeof backupTo | null)?.store !== undefined)
    throw badOption('backupTo.store', `${NO_CODE}: use backupTo.url, or omit the thread option`);
  checkOptions({ logger, onProgress }, { logger: loggerRule, onProgress: callback });
  const report: typeof onProgress = onProgress && ((progress) => isolated(() => onProgress(progress)));
  return { options: { ...options, logger: loggerForThread(logger), onProgress: report }, logger };
}

/** Returns a logger as one function. The logger itself may have any amount of state, and methods that need their `this`. */
export function loggerForThread(
  logger: Logger | undefined,
): ((level: keyof Logger, fields: object, message: string) => void) | undefined {
  return logger && ((level, fields, message) => isolated(() => logger[level](fields, message)));
}
