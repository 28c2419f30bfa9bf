import { dirname } from 'node:path';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import type { SystemCall } from './strace.ts';

/** A write, or without `bytes` a truncation. */
interface Change {
  readonly position: number;
  readonly bytes: Buffer | null;
  isDurable: boolean;
}

interface Inode {
  readonly isDirectory: boolean;
  readonly changes: Change[];
  length: number;
  durableLength: number;
}

/** These files only occupy space, and copying them would take most of the time. */
const PLACEHOLDER = /\/reserve$|\.spare$/;

/**
 * Follows the system calls of one process at a time in a directory that does not exist at first, and knows what the worst
 * power cut would leave of it. A sync covers what was complete when it began, and counts when it has returned. `O_DSYNC` makes
 * bytes durable, but not a file's length (see `NodeDisk.datasync`). A call that is not understood makes nothing durable.
 */
export class TracedDirectory {
  readonly path: string;
  /** Grows whenever something becomes durable. */
  version = 0;
  directWrites = 0;
  readonly #names = new Map<string, Inode>();
  readonly #durableNames = new Map<string, Inode>();
  readonly #open = new Map<number, { readonly inode: Inode; readonly flags: string }>();
  /** The effect of the sync that each thread has begun. */
  readonly #syncs = new Map<string, () => void>();

  constructor(path: string) {
    this.path = path;
  }

  follow(call: SystemCall): void {
    const { args, name, result, thread } = call;
    if (/^(open|mkdir|rename|unlink)/.test(name)) {
      if (result !== undefined) this.#changeName(call, result);
      return;
    }
    const [, fd, path = ''] = /^(\d+)<([^>]*)>/.exec(args) ?? [];
    if (!this.#contains(path) && path !== dirname(this.path)) return;
    const file = this.#contains(path) ? this.#open.get(Number(fd)) : undefined;
    if (name.endsWith('sync')) {
      if (result === undefined)
        this.#syncs.set(
          thread,
          file?.inode.isDirectory === false ? syncFile(file.inode) : this.#syncNames(path),
        );
      else {
        this.#syncs.get(thread)!();
        this.version++;
      }
    } else if (result !== undefined && file !== undefined && !path.endsWith('/reserve')) {
      const { inode, flags } = file;
      const position = name.startsWith('write') ? inode.length : Number(args.split(', ').at(-1));
      const bytes = name === 'ftruncate' ? null : Buffer.concat(call.strings(), result);
      const isDurable = bytes !== null && /O_D?SYNC/.test(flags);
      inode.changes.push({ position, bytes, isDurable });
      inode.length = bytes === null ? position : Math.max(inode.length, position + result);
      if (isDurable) this.version++;
      if (/O_DIRECT\b/.test(flags)) this.directWrites++;
    }
  }

  /** Returns a disk with only what is durable now. */
  afterPowerCut(): MemoryDisk {
    const disk = new MemoryDisk();
    disk.mkdir(dirname(this.path));
    for (const path of [...this.#durableNames.keys()].sort()) {
      const inode = this.#durableNames.get(path)!;
      if (!disk.exists(dirname(path)) || PLACEHOLDER.test(path)) continue;
      if (inode.isDirectory) disk.mkdir(path);
      else disk.write(disk.open(path, 'create'), [durableContent(inode)], 0);
    }
    return disk;
  }

  #contains(path: string): boolean {
    return `${path}/`.startsWith(`${this.path}/`);
  }

  #changeName({ args, name, strings }: SystemCall, result: number): void {
    const [path = '', target] = strings().map(String);
    if (!this.#contains(path)) return;
    const isDirectory = name.startsWith('mkdir');
    const inode = this.#names.get(path) ?? { isDirectory, changes: [], length: 0, durableLength: 0 };
    this.#names.delete(path);
    if (!name.startsWith('unlink')) this.#names.set(target ?? path, inode);
    if (name.startsWith('open')) this.#open.set(result, { inode, flags: args });
  }

  #syncNames(directory: string): () => void {
    const names = [...this.#names].filter(([path]) => dirname(path) === directory);
    return () => {
      for (const path of this.#durableNames.keys())
        if (dirname(path) === directory) this.#durableNames.delete(path);
      for (const [path, inode] of names) this.#durableNames.set(path, inode);
    };
  }
}

function syncFile(inode: Inode): () => void {
  const [changes, length] = [[...inode.changes], inode.length];
  return () => {
    for (const change of changes) change.isDurable = true;
    inode.durableLength = length;
  };
}

function durableContent({ changes, durableLength }: Inode): Buffer {
  const content = Buffer.alloc(durableLength);
  for (const { position, bytes, isDurable } of changes) {
    if (!isDurable || position >= durableLength) continue;
    if (bytes === null) content.fill(0, position);
    else bytes.copy(content, position);
  }
  return content;
}
