import { SMALL_CACHE_BYTES } from '../../../bytes/paging/chunk-memory.ts';
import { MIN_CACHE_BYTES } from '../../../bytes/paging/pager.ts';
import type { Index } from '../../../core/types.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { HeldMemory, ProcessMemory } from '../../0-base/process-memory/process-memory.ts';
import type { Snapshots } from '../../3-apply-writes/snapshots/snapshots.ts';

const MIB = 1 << 20;
/**
 * An allowance for memory that the runtime does not report (its code, other threads, sockets), and for
 * requests in flight.
 */
const UNSEEN_BYTES = 96 * MIB;
/**
 * Additional memory that a full cache leaves free, for the snapshot and page threads and the allocator's free
 * lists.
 */
const BESIDE_CACHE_BYTES = 40 * MIB;
/**
 * Memory that the cache leaves free for a burst of large requests, because the allocator keeps what a
 * shrinking cache gives back.
 */
const [REQUESTS_SHARE, MAX_REQUESTS_BYTES] = [1 / 8, 64 * MIB];
/** What a cache leaves free for the uploads of a backup. Followers do so, too: they may lead before a cache could shrink. */
const BACKUP_BYTES = 128 * MIB;
/** The usable share of a memory limit. The rest is lost to fragmentation. */
const USABLE = 0.95;
/** The usable share with a full cache, which keeps allocating and freeing chunks. */
const USABLE_BY_CACHE = 0.92;
/** The cache gets this share of what nothing else needs. The rest is for garbage, and for load that comes suddenly. */
const CACHE_SHARE = 2 / 3;
/** So much data is always accepted. If the program around the node has filled the memory, refusing it saves nothing. */
const ALWAYS_BYTES = 16 * MIB;
/** How many times larger than its snapshot a state can be: an empty stack has 15 bytes there, and 400 in memory. */
const MAX_EXPANSION = 32;
/** An allowance for the objects that manage buffers, as a share of their size. */
const BUFFER_OBJECTS = 1 / 8;

/** From this fill on, the node warns, and finds out how much of it is garbage. */
export const LOW_FILL = 0.8;
/**
 * Garbage collections take at most `1 / COLLECTION_SHARE` of the time, apart from a burst when the memory is
 * full.
 */
const COLLECTION_SHARE = 20;
const BURST_MS = 60_000;
/** A server that has no memory to spare collects when this much may be garbage. */
const GARBAGE_BYTES = 12 * MIB;
/** After this time, the limit and the result of a collection may have changed, whatever the node did. */
const STALE_MS = 5000;
/** The kernel is asked no more often than this. That reads several files. */
const KERNEL_MS = 200;
/** An assumed growth rate, above that of most programs. It determines how soon the kernel is asked again. */
const GROWTH_BYTES_PER_MS = MIB / 2;

export interface MemoryGaugeDeps extends Pick<CommonDeps, 'log' | 'state' | 'options'> {
  readonly snapshots: Pick<Snapshots, 'ask'>;
  readonly services: { memoryBytes(): number };
}

/** One measurement. It includes garbage, unless it was made after a collection. */
export interface Reading {
  readonly held: HeldMemory;
  /** The share of the limit that the node needs with the smallest cache, and with its reserves. */
  readonly fill: number;
  /** The same without any reserve for snapshots. */
  readonly bareFill: number;
  /** What may be data and cannot be moved to disk. */
  readonly dataBytes: number;
  /** What the node needs besides its cache, with its reserves. */
  readonly neededBytes: number;
}

/** Returns the pager's budget until the node has read its data and measures its memory. */
export function firstCacheBytes(
  memory: ProcessMemory,
  maxMemoryBytes: number | null | undefined,
  hasBackup = false,
): number {
  const limitBytes = maxMemoryBytes ?? memory.limitBytes();
  return cacheBytesOf(
    memory,
    limitBytes,
    idleBytesOf(memory) + (hasBackup ? BACKUP_BYTES : 0),
    mostCacheBytes(memory, limitBytes, maxMemoryBytes),
  );
}

function idleBytesOf({ atStart }: ProcessMemory): number {
  return UNSEEN_BYTES + atStart.heap + atStart.buffers;
}

function roomForCache(memory: ProcessMemory, limitBytes: number, neededBytes: number): number {
  // `neededBytes` includes the requests in progress. Counting them twice would evict the cache during every burst.
  const reserved = idleBytesOf(memory) + Math.min(REQUESTS_SHARE * limitBytes, MAX_REQUESTS_BYTES);
  return USABLE_BY_CACHE * limitBytes - Math.max(neededBytes, reserved) - BESIDE_CACHE_BYTES;
}

/** A program that names a limit has said how much the node may take. */
function mostCacheBytes(
  { cacheShare }: ProcessMemory,
  limitBytes: number,
  given: number | null | undefined,
): number {
  return typeof given === 'number' || cacheShare === undefined
    ? Infinity
    : Math.max(MIN_CACHE_BYTES, Math.floor(cacheShare * limitBytes));
}

function cacheBytesOf(
  memory: ProcessMemory,
  limitBytes: number,
  neededBytes: number,
  mostBytes: number,
): number {
  return (
    memory.imposedCacheBytes ??
    Math.min(
      mostBytes,
      Math.max(MIN_CACHE_BYTES, Math.floor(CACHE_SHARE * roomForCache(memory, limitBytes, neededBytes))),
    )
  );
}

/**
 * Measures how much memory a node needs, and gives the rest to its pager.
 *
 * Data that cannot be paged must fit twice, because a node keeps its old state until it has read a leader's snapshot, and
 * keeps what changes while it writes its own. In the heap it must fit three times, because it is encoded in between. Unless
 * the machine says how much such data it has, whatever the process has gained since the node started counts.
 */
export class MemoryGauge {
  readonly #deps: MemoryGaugeDeps;
  readonly #memory: ProcessMemory;
  /** What the process holds that is not the node's data. */
  #foreign: HeldMemory;
  #limit = { bytes: 0, readMs: -Infinity };
  /** How large the cache may be by the kernel's count. */
  #byKernel = { bytes: Infinity, readMs: -Infinity };
  #collected = { ms: -Infinity, version: '', fill: 0, neededBytes: 0 };
  /** The time until which past collections have used up the time budget for further ones. */
  #collectionsPaidMs = 0;
  /**
   * The measurement to compare with the size of the next snapshot (see `#findForeign`); null if no snapshot
   * is awaited.
   */
  #probe: { readonly index: Index; readonly held: HeldMemory; readonly serviceBytes: number } | null = null;
  /** The fill at which the last such snapshot was asked for. */
  #probedFill = 0;

  constructor(deps: MemoryGaugeDeps, memory: ProcessMemory) {
    this.#deps = deps;
    this.#memory = memory;
    this.#foreign = memory.atStart;
  }

  /** The size at which the process would be killed. */
  get limitBytes(): number {
    return this.#limit.bytes;
  }

  /** When the kernel's count is due. The program around the node may grow while the node is idle. */
  get kernelDueMs(): number {
    if (this.#memory.headroomBytes === undefined) return Infinity;
    const { bytes, readMs } = this.#byKernel;
    const { slabBytes, memoryBytes } = this.#deps.state.pager;
    if (slabBytes <= SMALL_CACHE_BYTES && memoryBytes <= SMALL_CACHE_BYTES) return Infinity;
    return readMs + Math.min(Math.max(KERNEL_MS, (bytes - memoryBytes) / GROWTH_BYTES_PER_MS), STALE_MS);
  }

  /** Measures, after a collection if the result may otherwise mislead about whether the fill is `fullFrom` or more. */
  read(fullFrom: number, isFull: boolean, nowMs: number): Reading {
    const { options, state } = this.#deps;
    const limitBefore = this.#limit.bytes;
    // A container can be given more memory while it runs.
    if (nowMs - this.#limit.readMs >= STALE_MS)
      this.#limit = { bytes: options.maxMemoryBytes ?? this.#memory.limitBytes(), readMs: nowMs };
    this.#findForeign();
    if (nowMs >= this.kernelDueMs) {
      const bytes = state.pager.status.cacheBytes + state.pager.tableBytes + this.#memory.headroomBytes!();
      this.#byKernel = { bytes: Math.max(MIN_CACHE_BYTES, Math.floor(bytes)), readMs: nowMs };
    }
    let reading = this.measure();
    if (this.#wantsCollection(reading, fullFrom, isFull, nowMs)) reading = this.collect(nowMs);
    else {
      // Garbage must not shrink the cache: evicting makes more garbage.
      const bytes = cacheBytesOf(this.#memory, this.#limit.bytes, reading.neededBytes, this.#mostCacheBytes);
      const hasLessRoom = this.#limit.bytes < limitBefore || state.pager.budgetBytes > this.#mostCacheBytes;
      if (bytes > state.pager.budgetBytes || hasLessRoom) state.pager.budgetBytes = bytes;
    }
    if (reading.fill < LOW_FILL) this.#probedFill = 0;
    return reading;
  }

  /** Whether memory may have been released since the last collection. */
  isChanged(nowMs: number): boolean {
    return this.#version !== this.#collected.version || nowMs - this.#collected.ms >= STALE_MS;
  }

  /** Whether collections have not used up their share of the time. */
  mayCollect(nowMs: number): boolean {
    return nowMs >= this.#collectionsPaidMs - BURST_MS;
  }

  /** Measures without a collection. */
  measure(): Reading {
    const { state } = this.#deps;
    const memory = this.#memory;
    const held = memory.held();
    const own = this.#withoutPager(held);
    const ofServices = MAX_EXPANSION * this.#serviceBytes;
    const buffers = Math.min(
      Math.max(0, own.buffers - this.#foreign.buffers),
      state.unpagedBytes + ofServices,
    );
    // A snapshot is a poor bound: with 10 MB of data, 300 MB of a program's heap could be data, too, and fill a gigabyte.
    const mostHeap = state.heapBytes + BUFFER_OBJECTS * buffers + ofServices;
    const heap = Math.min(Math.max(0, own.heap - this.#foreign.heap), mostHeap);
    const { pinnedBytes } = state.pager;
    const dataBytes = heap + buffers + pinnedBytes;
    const bareBytes = UNSEEN_BYTES + own.heap + own.buffers;
    const neededBytes = bareBytes + 2 * heap + buffers;
    const fillOf = (ofProcess: number, ofHeap: number): number => {
      const share = Math.max(ofProcess / this.#limit.bytes, ofHeap / memory.heapLimitBytes) / USABLE;
      return Math.min(share, dataBytes / ALWAYS_BYTES);
    };
    return {
      held,
      fill: memory.imposedFill ?? fillOf(neededBytes + 2 * pinnedBytes, own.heap + heap),
      bareFill: fillOf(bareBytes + pinnedBytes + heap, own.heap + heap / 2),
      dataBytes,
      neededBytes: neededBytes + (memory.nativeBytes ?? 0) + (this.#deps.options.backup ? BACKUP_BYTES : 0),
    };
  }

  /** Collects the garbage, and measures. */
  collect(nowMs: number): Reading {
    const { options, snapshots, state } = this.#deps;
    const before = process.cpuUsage();
    this.#memory.collect();
    const { system, user } = process.cpuUsage(before);
    // Charge at most the CPU time. On a busy host a collection may wait seconds for a core, and charging that
    // would keep an emptied node "full" for minutes.
    const tookMs = Math.min(options.runtime.now() - nowMs, (user + system) / 1000);
    this.#collectionsPaidMs = Math.max(this.#collectionsPaidMs, nowMs) + COLLECTION_SHARE * tookMs;
    const reading = this.measure();
    const { fill, held, neededBytes } = reading;
    state.pager.budgetBytes = cacheBytesOf(
      this.#memory,
      this.#limit.bytes,
      neededBytes,
      this.#mostCacheBytes,
    );
    this.#collected = { ms: nowMs, version: this.#version, fill, neededBytes };
    const isUnknown = state.heapBytes + state.unpagedBytes === Infinity || this.#serviceBytes > 0;
    if (isUnknown && this.#probe === null && fill >= Math.max(LOW_FILL, 1.1 * this.#probedFill)) {
      this.#probedFill = fill;
      this.#probe = {
        index: state.appliedIndex,
        held: this.#withoutPager(held),
        serviceBytes: this.#serviceBytes,
      };
      snapshots.ask('measuring memory');
    }
    return reading;
  }

  get #mostCacheBytes(): number {
    const { maxMemoryBytes } = this.#deps.options;
    return Math.min(this.#byKernel.bytes, mostCacheBytes(this.#memory, this.#limit.bytes, maxMemoryBytes));
  }

  #withoutPager({ heap, buffers }: HeldMemory): HeldMemory {
    return { heap, buffers: Math.max(0, buffers - this.#deps.state.pager.memoryBytes) };
  }

  /** Far from the limit, it does not matter how much is garbage, and finding out would cost time. */
  #wantsCollection(
    { fill, neededBytes }: Reading,
    fullFrom: number,
    isFull: boolean,
    nowMs: number,
  ): boolean {
    if (this.#memory.imposedFill !== undefined) return false;
    const { pager } = this.#deps.state;
    const isCacheTooLarge =
      pager.budgetBytes > MIN_CACHE_BYTES &&
      Math.min(pager.memoryBytes, pager.budgetBytes) >=
        roomForCache(this.#memory, this.#limit.bytes, neededBytes);
    // Filling the memory may have used up the burst budget, so a full node gets a second one to notice that
    // it was emptied. It keeps collecting after the last command: many small removals use up that budget too,
    // and a snapshot may retain the removed data.
    if (fill >= fullFrom)
      return isFull ? this.isChanged(nowMs) && this.mayCollect(nowMs + BURST_MS) : this.mayCollect(nowMs);
    // A cache at its minimum size cannot shrink, and V8 does not know the limit, so it lets 60 MiB of garbage
    // accumulate.
    const isCrowdedByGarbage =
      this.#memory.cacheShare === undefined &&
      pager.memoryBytes >= roomForCache(this.#memory, this.#limit.bytes, neededBytes) &&
      neededBytes >= this.#collected.neededBytes + GARBAGE_BYTES;
    if (isCacheTooLarge || isCrowdedByGarbage) return this.mayCollect(nowMs);
    const mayDiffer = Math.abs(fill - this.#collected.fill) > 0.02 || nowMs - this.#collected.ms >= STALE_MS;
    return fill >= LOW_FILL && mayDiffer && nowMs >= this.#collectionsPaidMs;
  }

  /** Changes with the data, and at the end of a snapshot, which holds on to what was removed. */
  get #version(): string {
    const { log, state } = this.#deps;
    return `${state.appliedIndex} ${this.#serviceBytes} ${log.snapshots.latest?.meta.index}`;
  }

  /** The data of services, such as CRDTs, is neither paged nor in snapshots. */
  get #serviceBytes(): number {
    return this.#deps.services.memoryBytes();
  }

  /**
   * Tells the data from the memory of the program around the node, which needs no reserve. Otherwise a program with a
   * small state would be refused its writes when its own cache has reached a third of the limit. Only a snapshot shows
   * how large the state of any machine is.
   */
  #findForeign(): void {
    const { latest } = this.#deps.log.snapshots;
    if (this.#probe === null || latest === null || latest.meta.index < this.#probe.index) return;
    const { atStart } = this.#memory;
    const { held, serviceBytes } = this.#probe;
    const dataBytes = MAX_EXPANSION * (latest.sizeBytes + serviceBytes);
    this.#foreign = {
      heap: Math.max(atStart.heap, held.heap - dataBytes),
      buffers: Math.max(atStart.buffers, held.buffers - dataBytes),
    };
    this.#probe = null;
    // Another snapshot would show the same, and keep data in memory that clients remove meanwhile.
    if (dataBytes > held.heap + held.buffers) this.#probedFill = Infinity;
  }
}
