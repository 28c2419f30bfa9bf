import { opendirSync, readFileSync } from 'node:fs';
import { getPriority, setPriority } from 'node:os';

/** Such a thread gets a tenth of a core that it shares. At the lowest priority, an overloaded node would stay slow. */
const NICER_BY = 10;
const NICEST = 19;
/** Where threads have no names yet, V8's follow the main thread and the one for its timers. */
const UNNAMED = [2, 6] as const;
const TASKS = '/proc/self/task';

/**
 * Lowers the priority of the threads in which V8 optimizes code. In a node's first second under load, they want as much
 * CPU as the node itself, and where cores are scarce, calls would wait three times as long. Only Linux has priorities for
 * single threads. Returns whether any was lowered.
 */
export function lowerV8Threads(): boolean {
  if (process.platform !== 'linux') return false;
  try {
    const priority = Math.min(getPriority() + NICER_BY, NICEST);
    const threads = v8Threads();
    for (const thread of threads) setPriority(thread, priority);
    return threads.length > 0;
  } catch {
    // A sandbox may hide the threads or refuse the call, and the node works without it.
    return false;
  }
}

function v8Threads(): number[] {
  const threads = threadsByAge();
  const named = threads.filter((id) => readFileSync(`${TASKS}/${id}/comm`, 'utf8').includes('V8Worker'));
  const hasOwnCount = /--v8[-_]pool[-_]size/.test(
    [...process.execArgv, process.env['NODE_OPTIONS']].join(' '),
  );
  return named.length > 0 || hasOwnCount ? named : threads.slice(...UNNAMED);
}

/** `readdirSync` would sort them by id, and ids wrap around. */
function threadsByAge(): number[] {
  const directory = opendirSync(TASKS);
  const ids: number[] = [];
  try {
    for (let entry = directory.readSync(); entry !== null; entry = directory.readSync())
      ids.push(Number(entry.name));
  } finally {
    directory.closeSync();
  }
  return ids;
}
