/**
 * Preloaded into nodes (`--import …/stall-probe.js?file=PATH`): writes the duration of each stall of the main thread
 * above one millisecond to a file, in milliseconds, one per line.
 */
import { openSync, writeSync } from 'node:fs';
import { isMainThread } from 'node:worker_threads';
import { watchPauses } from './pause-watch.ts';

if (isMainThread) {
  const file = openSync(new URL(import.meta.url).searchParams.get('file')!, 'a');
  watchPauses((ms) => writeSync(file, `${ms.toFixed(1)}\n`));
}
