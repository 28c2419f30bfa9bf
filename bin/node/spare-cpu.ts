import { closeSync, openSync, readSync } from 'node:fs';

const SAMPLE_MS = 500;
/** CPU time counts as spare if the host's cores were idle for at least this share of the last interval. */
const MIN_IDLE_SHARE = 0.2;
/** After this much CPU time of the process, V8 has compiled the frequently used code at any threshold. */
const WARM_CPU_US = 60_000_000;
/** A lightly loaded process would need hours for that, and an idle one should not be woken forever. */
const MAX_SAMPLES = 300_000 / SAMPLE_MS;

interface CpuTicks {
  readonly idle: number;
  readonly total: number;
}

/**
 * Reports whether the host has CPU time to spare for V8's compilers, and then every change. The last report is always true.
 * It is made when the process is warm, after five minutes, or if the host's statistics cannot be read, as on systems other than Linux.
 */
export function watchSpareCpu(onChange: (isSpare: boolean) => void, statPath = '/proc/stat'): void {
  let fd: number;
  try {
    // The file stays open, because opening it later could take a descriptor that the node has reserved for its log.
    fd = openSync(statPath, 'r');
  } catch {
    onChange(true);
    return;
  }
  let before = readTicks(fd);
  let wasSpare: boolean | undefined;
  let samples = 0;
  const timer = setInterval(() => {
    const now = ++samples < MAX_SAMPLES && process.cpuUsage().user < WARM_CPU_US ? readTicks(fd) : null;
    const isSpare =
      now === null ||
      before === null ||
      now.idle - before.idle >= MIN_IDLE_SHARE * (now.total - before.total);
    before = now;
    if (isSpare !== wasSpare) onChange((wasSpare = isSpare));
    if (now !== null) return;
    clearInterval(timer);
    closeSync(fd);
  }, SAMPLE_MS).unref();
}

/** `os.cpus()` would also query the frequency of every core, which can block for milliseconds. */
function readTicks(fd: number): CpuTicks | null {
  const line = Buffer.alloc(256);
  try {
    readSync(fd, line, 0, line.length, 0);
  } catch {
    return null;
  }
  // The fields are user, nice, system, idle, iowait, irq, softirq and steal.
  const ticks = /^cpu +((?:\d+ ){7}\d+)/.exec(line.toString())?.[1]!.split(' ').map(Number);
  return ticks === undefined ? null : { idle: ticks[3]! + ticks[4]!, total: ticks.reduce((a, b) => a + b) };
}
