import { setFlagsFromString } from 'node:v8';
import { hasNodeFlag, YOUNG_GENERATION } from '../../lib/util/node-flags.ts';

/**
 * How much larger than after the last full collection the heap may grow before V8 runs the next one, in percent of its
 * size then. V8's own limit would be three times the size.
 *
 * A node keeps its data outside the heap, in slabs and in its sockets' buffers, and V8 counts those as growth of a heap
 * of only 10 MB. Under load, V8 would mark these 10 MB twice a second, each time with a pause of 8 ms, although there
 * is nothing to collect. A program that embeds this engine must decide this for itself.
 */
const GROWTH_PERCENT = 800;

/**
 * V8's fast compiler, Maglev, takes a function after so many calls, and so many since the types that it sees last changed. The
 * defaults are 400 and 500. Most functions of a commit run once for it, so with few calls in flight, a new node or leader would
 * spend many seconds in code that takes twice the time.
 *
 * The slow compiler, TurboFan, waits for 3,000 calls by default. Its work slows the first seconds, but without its code, the node
 * lacks a quarter of its speed long after them.
 *
 * Compiling so much at once can take 60 MiB, which the allocator keeps and the node cannot measure. So this needs ample memory.
 */
const EARLY_COMPILATION =
  '--invocation-count-for-maglev=30 --minimum-invocations-after-ic-update=15 --invocation-count-for-turbofan=1000';

/** In a container with this much memory, V8 allows the young generation 16 MB. */
const AMPLE_MIB = 1024;

/**
 * Stops the growth of the young generation early if the node is given little memory. Call this before the node's code
 * is loaded, which would enlarge the young generation to 16 MB.
 *
 * V8 limits it to a 64th of a container's memory, but does not know the node's own limit. Dead buffers are freed only
 * when the young generation is full, so the larger one raises the peak resident size by about 20 MiB. Saving that
 * memory is worth the slower start without V8's code cache (see `tuneV8`).
 */
export function fitV8ToLimit(limitMib: number = Infinity): void {
  if (limitMib < AMPLE_MIB) keepYoungSmall();
}

/**
 * Sets how V8 collects garbage and compiles in a process that runs nothing but a node. A setting is skipped if
 * the operator has given a related flag.
 *
 * Call this after the program's code has been loaded: if flags differ from those Node was built with, V8 does not use
 * its code cache for Node's own modules (50 ms of a start).
 */
export function tuneV8(limitMib: number): void {
  if (!hasNodeFlag(/heap-growing/)) setFlagsFromString(`--heap-growing-percent=${GROWTH_PERCENT}`);
  if (limitMib >= AMPLE_MIB && !hasNodeFlag(/invocation/)) setFlagsFromString(EARLY_COMPILATION);
  keepYoungSmall();
}

/**
 * Keeps the young generation, where V8 allocates new objects, at its current size. It would grow to 32 MB or more,
 * which no longer fit into the processor's caches, although almost nothing in it outlives a turn of the event loop.
 */
function keepYoungSmall(): void {
  if (!hasNodeFlag(YOUNG_GENERATION)) setFlagsFromString('--semi-space-growth-factor=1');
}
