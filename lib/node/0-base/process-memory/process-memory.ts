import { clearInterval, setInterval } from 'node:timers';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { SlabPool } from '../../../bytes/slab-pool.ts';
import { isOutOfFiles } from '../../../log/disk/disk-error.ts';
import { discardBuffer } from '../../../util/discard-buffer.ts';
import { containerUsedBytes, heapLimitBytes, processLimitBytes } from './memory-limits.ts';
import { addMemoryShare, addNodes, exchangeHeldBytes, nodesOfAllThreads } from './memory-shares.ts';

/** Memory that the JavaScript runtime has handed out and not yet taken back, in bytes. It includes garbage. */
export interface HeldMemory {
  readonly heap: number;
  /** Buffers, shared ones included. The data of this package's machines is here, and all that other threads hold. */
  readonly buffers: number;
}

/** The memory of the process in which a node runs. */
export interface ProcessMemory {
  /** What the process held before the node read its data. */
  readonly atStart: HeldMemory;
  /** The size beyond which the system ends the process: that of its container, or of the host. */
  limitBytes(): number;
  /** The size of the heap's old generation, beyond which the runtime ends the process. */
  readonly heapLimitBytes: number;
  /** For simulations: how full the memory is, in place of what the node would measure. */
  readonly imposedFill?: number | undefined;
  /** For simulations and tests: the pager's budget. */
  readonly imposedCacheBytes?: number | undefined;
  /** The share of `limitBytes` that this node's cache may take at most; absent if it may take all that is free. */
  readonly cacheShare?: number | undefined;
  /**
   * For a node inside a program: by how much its cache may grow, or must shrink, by the kernel's count. That includes
   * native memory, other threads, and the other processes of a container. Nodes in one process get equal parts.
   */
  readonly headroomBytes?: (() => number) | undefined;
  /** Gives a buffer back to the system at once, whatever still refers to it. Only for a node inside a program. */
  readonly discard?: ((buffer: ArrayBuffer) => void) | undefined;
  held(): HeldMemory;
  /** What `countNativeBytes` has been told of. A cache leaves it free. */
  readonly nativeBytes?: number | undefined;
  /** Collects all garbage now, so that `held` is what is really in use. */
  collect(): void;
}

/** The share for the caches of all embedded nodes together. A program can grow faster than a cache shrinks. */
const GUEST_SHARE = 1 / 4;
/** Caches shrink when the kernel counts more than this share of the limit. */
const CROWDED_SHARE = 0.8;

/** How often a program tells the threads of its nodes how much memory it holds. */
const TELL_MS = 1000;

/** Whether the process exists only to run one node. */
let isDedicated = false;
/**
 * The memory held when the process was dedicated. The garbage of a warm-up would otherwise count permanently
 * as a program's memory.
 */
let heldWhenDedicated: HeldMemory | undefined;

/** Lets the cache of a node take all memory that is free. */
export function dedicateProcess(): void {
  isDedicated = true;
  heldWhenDedicated = held();
}

/** Counts a node among those that share the memory, until the returned function is called. */
export function shareMemory(): () => void {
  let isCounted = true;
  addNodes(1);
  return () => {
    if (isCounted) addNodes(-1);
    isCounted = false;
  };
}

let nativeBytes = 0;

/** Counts memory that the runtime's figures lack, until the returned function is called once. */
export function countNativeBytes(bytes: number): () => void {
  nativeBytes += bytes;
  return () => void (nativeBytes -= bytes);
}

/** Lets a node in another thread know what this one and the others hold, until `release` is called. */
export function lendMemoryShare(): ReturnType<typeof addMemoryShare> {
  const { share, release } = addMemoryShare();
  held();
  const timer = setInterval(held, TELL_MS).unref();
  return {
    share,
    release: () => {
      clearInterval(timer);
      release();
    },
  };
}

type Collect = (options?: { type: 'minor' }) => void;

/** The memory of this process. Its resident size would not do: that shrinks late or never when data is removed. */
export function processMemory(): ProcessMemory {
  let gc: Collect | undefined;
  return {
    atStart: heldWhenDedicated ?? held(),
    limitBytes,
    heapLimitBytes: heapLimitBytes(),
    get cacheShare() {
      return isDedicated ? undefined : GUEST_SHARE / Math.max(1, nodesOfAllThreads());
    },
    ...(!isDedicated && {
      headroomBytes: () =>
        (CROWDED_SHARE * (lastLimitBytes ?? limitBytes()) - usedBytes()) / Math.max(1, nodesOfAllThreads()),
      discard: discardBuffer,
    }),
    held,
    get nativeBytes() {
      return nativeBytes;
    },
    collect() {
      SlabPool.settleAll();
      gc ??= collector();
      gc();
      // Another thread frees the buffers, and the next collection waits for it.
      gc({ type: 'minor' });
    },
  };
}

/** The last figures that could be had. */
let lastUsedBytes = 0;
let lastHeld: HeldMemory = { heap: 0, buffers: 0 };
let lastLimitBytes: number | undefined;

/** Returns null while the process has no descriptor left: on Linux, the runtime reads a file for this. */
function usage(): NodeJS.MemoryUsage | null {
  try {
    return process.memoryUsage();
  } catch (error) {
    if (isOutOfFiles(error)) return null;
    throw error;
  }
}

function held(): HeldMemory {
  const now = usage();
  if (now === null) return lastHeld;
  // `external` lacks shared buffers, and `arrayBuffers` lacks large strings that were read from buffers.
  const buffers = Math.max(now.external, now.arrayBuffers);
  // The heaps of other threads do not count against the limit of this one.
  return (lastHeld = { heap: now.heapUsed, buffers: buffers + exchangeHeldBytes(now.heapUsed + buffers) });
}

function usedBytes(): number {
  return (lastUsedBytes = containerUsedBytes() ?? usage()?.rss ?? lastUsedBytes);
}

function limitBytes(): number {
  // Without a descriptor, the container's limit cannot be read, and the host's memory would take its place.
  if (lastLimitBytes === undefined || usage() !== null) lastLimitBytes = processLimitBytes();
  return lastLimitBytes;
}

/** Returns the runtime's garbage collector without leaving it in the program's global scope. */
function collector(): Collect {
  const { gc, Bun } = globalThis as { gc?: Collect; Bun?: { gc(now: boolean): void } };
  if (gc !== undefined) return gc;
  if (Bun !== undefined) return () => Bun.gc(true);
  try {
    // The program may have set the flag at run time, and must then keep it.
    const ofProgram = runInNewContext('globalThis.gc') as Collect | undefined;
    if (ofProgram !== undefined) return ofProgram;
    setFlagsFromString('--expose-gc');
    const exposed = runInNewContext('gc') as Collect;
    setFlagsFromString('--no-expose-gc');
    return exposed;
  } catch {
    // Garbage then counts as data until the runtime collects it automatically.
    return () => undefined;
  }
}
