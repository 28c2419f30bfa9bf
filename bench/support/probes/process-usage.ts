import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';

/** The resources that a process has used so far. */
export interface Usage {
  readonly cpuMs: number;
  readonly rssBytes: number;
  /** Peak since `resetPeak`, or since the start of the process where a reset is not possible. */
  readonly peakRssBytes: number;
}

const none: Usage = { cpuMs: 0, rssBytes: 0, peakRssBytes: 0 };
/** Linux counts CPU time in ticks of 10 ms. */
const TICK_MS = 10;

/**
 * Returns the resource usage of other processes: from /proc on Linux, elsewhere from `ps` (less precise, and without a
 * peak).
 */
export function usageOf(pids: readonly number[]): Usage[] {
  if (process.platform === 'linux') return pids.map(fromProc);
  if (process.platform === 'win32') return pids.map(() => none);
  return fromPs(pids);
}

/** Returns the CPU time of this process's children that have ended; 0 without /proc. */
export function endedChildrenCpuMs(): number {
  if (process.platform !== 'linux') return 0;
  const fields = fieldsOf('self');
  return (Number(fields[13]) + Number(fields[14])) * TICK_MS;
}

/** Returns the CPU time of a process and of its children, also those that have ended; 0 without /proc. */
export function treeCpuMs(pid: number): number {
  if (process.platform !== 'linux') return 0;
  let ticks = 0;
  for (const other of readdirSync('/proc').map(Number).filter(Number.isInteger)) {
    try {
      const fields = fieldsOf(other);
      if (other === pid || Number(fields[1]) === pid)
        for (const field of fields.slice(11, 15)) ticks += Number(field);
    } catch {
      // It has just ended.
    }
  }
  return ticks * TICK_MS;
}

function fieldsOf(pid: number | 'self'): string[] {
  const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
  // The name of the program may contain spaces and brackets, so fields are counted from its end.
  return stat.slice(stat.lastIndexOf(')') + 2).split(' ');
}

export function sumCpuMs(usages: readonly Usage[]): number {
  return usages.reduce((sum, { cpuMs }) => sum + cpuMs, 0);
}

/** Resets `peakRssBytes`, if the system supports that. */
export function resetPeak(pids: readonly number[]): void {
  if (process.platform !== 'linux') return;
  for (const pid of pids) {
    try {
      writeFileSync(`/proc/${pid}/clear_refs`, '5');
    } catch {
      // The process belongs to another user or has ended: the peak is then that of its whole life.
    }
  }
}

function fromProc(pid: number): Usage {
  try {
    const fields = fieldsOf(pid);
    const status = readFileSync(`/proc/${pid}/status`, 'utf8');
    return {
      cpuMs: (Number(fields[11]) + Number(fields[12])) * TICK_MS,
      rssBytes: kilobytes(status, 'VmRSS'),
      peakRssBytes: kilobytes(status, 'VmHWM'),
    };
  } catch {
    return none;
  }
}

function kilobytes(status: string, name: string): number {
  return Number(new RegExp(`^${name}:\\s+(\\d+)`, 'm').exec(status)?.[1] ?? 0) * 1024;
}

function fromPs(pids: readonly number[]): Usage[] {
  let lines: string[];
  try {
    lines = execFileSync('ps', ['-o', 'pid=,rss=,time=', '-p', pids.join(',')], { encoding: 'utf8' }).split(
      '\n',
    );
  } catch {
    return pids.map(() => none);
  }
  const found = new Map<number, Usage>();
  for (const line of lines) {
    const [pid, rss, time] = line.trim().split(/\s+/);
    const rssBytes = Number(rss) * 1024;
    found.set(Number(pid), { cpuMs: clockMs(time ?? '0'), rssBytes, peakRssBytes: rssBytes });
  }
  return pids.map((pid) => found.get(pid) ?? none);
}

/** `[[dd-]hh:]mm:ss[.hh]` */
function clockMs(text: string): number {
  const [clock, days] = text.split('-').reverse();
  const seconds = clock!.split(':').reduce((sum, part) => sum * 60 + Number(part), 0);
  return (seconds + Number(days ?? 0) * 86_400) * 1000;
}
