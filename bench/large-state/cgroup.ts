import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';

const LIMIT_FILES = ['memory.max', 'memory.limit_in_bytes'];
const EXIT_MS = 5000;
let made = 0;

/** A memory cgroup for one node. It also bounds the kernel's cache of the node's files, so that cold reads reach the disk. */
export class Cgroup {
  readonly #path: string;

  private constructor(path: string) {
    this.#path = path;
    process.on('exit', this.remove);
  }

  /** Makes one below `parent`, or below that of this process. Returns null if the system does not allow it. */
  static make(parent: string, limitBytes: number): Cgroup | null {
    let group: Cgroup | null = null;
    try {
      const path = `${parent || ownCgroup()}/cordwood-bench-${process.pid}-${++made}`;
      mkdirSync(path);
      group = new Cgroup(path);
      const file = LIMIT_FILES.map((name) => `${path}/${name}`).find((each) => existsSync(each));
      if (file === undefined) throw new Error(`${parent} does not control the memory of its children`);
      writeFileSync(file, String(limitBytes));
      return group;
    } catch (error) {
      group?.remove();
      if (parent !== '') throw error;
      return null;
    }
  }

  /** Runs Node in this cgroup from its first instruction on. */
  get launcher(): [string, ...string[]] {
    return ['sh', '-c', 'echo $$ > "$0/cgroup.procs" && exec "$@"', this.#path, process.execPath];
  }

  /** Its process must have been killed. That takes a moment, and when this process exits, nothing can be awaited. */
  readonly remove = (): void => {
    process.off('exit', this.remove);
    const untilMs = performance.now() + EXIT_MS;
    while (readFileSync(`${this.#path}/cgroup.procs`, 'utf8') !== '' && performance.now() < untilMs);
    rmdirSync(this.#path);
  };
}

function ownCgroup(): string {
  const lines = readFileSync('/proc/self/cgroup', 'utf8');
  const first = /^\d+:memory:(.*)$/m.exec(lines);
  return first === null
    ? `/sys/fs/cgroup${/^0::(.*)$/m.exec(lines)![1]}`
    : `/sys/fs/cgroup/memory${first[1]}`;
}
