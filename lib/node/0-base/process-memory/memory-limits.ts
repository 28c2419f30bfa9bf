import { readFileSync } from 'node:fs';
import { totalmem } from 'node:os';
import { posix } from 'node:path';
import { getHeapStatistics } from 'node:v8';
import threads from 'node:worker_threads';
import { attempt } from '../../../log/disk/disk-error.ts';

const MIB = 1 << 20;
const CGROUPS = '/sys/fs/cgroup';
/** A key of the environment data, which threads inherit. */
const FLAGS = 'cordwood.processFlags';

type Read = (path: string) => string | null;

const readText: Read = (path) => attempt(() => readFileSync(path, 'utf8'));

/** Returns the size beyond which the system kills this process: the limit of its container, or the host's memory. */
export function processLimitBytes(): number {
  // Without a container, the runtime's figure is 0, undefined or huge.
  return Math.min(totalmem(), cgroupLimitBytes(readText) ?? (process.constrainedMemory() || Infinity));
}

/**
 * Returns the lowest memory limit of this process's cgroup and its ancestors; null if no cgroup can be read.
 *
 * `process.constrainedMemory` will not do. It ignores the ancestors, where ECS tasks, pods and systemd slices have their
 * limits, and it takes the soft limit of cgroup v1 for a limit, which is only a reservation.
 */
export function cgroupLimitBytes(read: Read): number | null {
  return tightestCgroup(read)?.limitBytes ?? null;
}

/** Returns the memory that counts against that limit, and that the kernel cannot reclaim; null if there is no limit. */
export function cgroupUsedBytes(read: Read, hostBytes: number): number | null {
  const group = tightestCgroup(read);
  const stat = group !== null && group.limitBytes < hostBytes ? group.file('memory.stat') : null;
  const sizes = [
    ...(stat ?? '').matchAll(/^(?:anon|shmem|sock|slab_unreclaimable|total_rss|total_shmem) (\d+)$/gm),
  ];
  // Version 1 has `shmem` for the group alone, too.
  const own = sizes.filter(([line]) => line.startsWith('total_') === stat!.includes('total_rss '));
  return own.length === 0 ? null : own.reduce((sum, [, bytes]) => sum + Number(bytes), 0);
}

export function containerUsedBytes(): number | null {
  return cgroupUsedBytes(readText, totalmem());
}

function tightestCgroup(read: Read): { readonly limitBytes: number; readonly file: Read } | null {
  const groups = read('/proc/self/cgroup') ?? '';
  const v1 = /^\d+:(?:[^:]*,)?memory(?:,[^:]*)?:(\/.*)$/m.exec(groups)?.[1];
  const group = v1 ?? /^0::(\/.*)$/m.exec(groups)?.[1];
  if (group === undefined) return null;
  let tightest: ReturnType<typeof tightestCgroup> = null;
  // A container may see its own group at the root, and none of the directories on the path.
  for (let path = posix.normalize(group); ; path = posix.dirname(path)) {
    const directory = posix.join(CGROUPS, v1 ? 'memory' : '', path);
    const file: Read = (name) => read(posix.join(directory, name));
    // Above `memory.high`, a process is throttled until it is of no use.
    const limits =
      v1 === undefined
        ? [file('memory.max'), file('memory.high')]
        : [
            file('memory.limit_in_bytes'),
            /^hierarchical_memory_limit (\d+)$/m.exec(file('memory.stat') ?? '')?.[1],
          ];
    for (const text of limits) {
      const limitBytes = Number(text) || Infinity;
      // Of two groups with the same limit, the outer one has more in it.
      if (typeof text === 'string' && limitBytes <= (tightest?.limitBytes ?? Infinity))
        tightest = { limitBytes, file };
    }
    if (path === '/') return tightest;
  }
}

/** Returns the size of the old generation at which V8 aborts this thread. */
export function heapLimitBytes(): number {
  const totalBytes = getHeapStatistics().heap_size_limit || Infinity;
  const flags = processFlags();
  const oldBytes = oldGenerationBytes(totalBytes, flags);
  // Only the worker threads of Node have this limit. V8's flag overrides it, although Node still reports it.
  if (/-max[-_]old[-_]space[-_]size(?:[-_]percentage)?[= ]"?[1-9]/.test(flags)) return oldBytes;
  const ofWorker = (threads as Partial<typeof threads>).resourceLimits?.maxOldGenerationSizeMb ?? Infinity;
  return Math.min(oldBytes, ofWorker * MIB);
}

/** Tells `heapLimitBytes` in new threads about V8's flags, which apply to a thread even if its command line lacks them. */
export function shareHeapFlags(): void {
  threads.setEnvironmentData(FLAGS, processFlags());
}

function processFlags(): string {
  const shared = (threads as Partial<typeof threads>).getEnvironmentData?.(FLAGS) as string | undefined;
  return shared ?? [process.env['NODE_OPTIONS'] ?? '', ...process.execArgv].join(' ');
}

/**
 * Returns how much of V8's heap limit is for long-lived objects. V8 reports only the sum with the young generation, which
 * holds no data for long. That takes three semi-spaces of up to 64 MiB each.
 */
export function oldGenerationBytes(totalBytes: number, flags: string): number {
  const bytesOf = (name: string): number => {
    const given = [...flags.replaceAll('_', '-').matchAll(new RegExp(`-${name}[= ]"?(\\d+)`, 'g'))];
    return Number(given.at(-1)?.[1] ?? 0) * MIB;
  };
  const old = bytesOf('max-old-space-size');
  if (old > 0) return Math.min(old, totalBytes);
  // V8 rounds a semi-space up to a power of two.
  const given = 3 * 2 ** Math.ceil(Math.log2(bytesOf('max-semi-space-size')));
  if (given > 0 && given < totalBytes) return totalBytes - given;
  const largest = 192 * MIB;
  // Unless the old generation alone was resized, V8 makes the young one a small share of it.
  const isResized = bytesOf('max-old-space-size-percentage') > 0 && largest < totalBytes;
  return totalBytes - (isResized ? largest : Math.min(largest, totalBytes / 5));
}
