// What people and their scripts do to the files of one node, and how they put it right.
import { posix } from 'node:path';
import type { Random } from '../../../lib/core/random.ts';
import { withFile } from '../../../lib/log/disk/disk.ts';
import type { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import { below } from '../../../lib/testing/scenario.ts';
import { failFiles } from '../../support/fail-files.ts';

export const FILES: Readonly<Record<string, RegExp>> = {
  identity: /^data\/identity/,
  peers: /^data\/peers/,
  vote: /^data\/vote$/,
  segments: /^data\/log\/.*\.log$/,
  spares: /^data\/log\/.*\.spare$/,
  snapshots: /^data\/snapshots\//,
  'page files': /\.pages$/,
  'pages/': /^data\/pages\//,
  'journal segments': /^data\/merged\/log\/.*\.log$/,
  'merged/': /^data\/merged\//,
  'journal mark': /^data\/journal-mark$/,
  'journal vote': /^data\/merged\/vote$/,
};
/** A key of `FILES`. */
export type FileKind = string;

/** `newer` keeps these files, and replaces the others with older ones. The journal stays: it has a history of its own. */
export const MISHAPS = [
  'deleted',
  'cut',
  'emptied',
  'older',
  'newer',
  "another node's",
  'unreadable',
] as const;
export type MishapKind = (typeof MISHAPS)[number] | 'unopenable';

const OF_JOURNAL = /^data\/(merged\/|journal-mark)/;

export type Copy = ReadonlyMap<string, Uint8Array>;

export function copyOf(disk: MemoryDisk): Copy {
  return new Map(disk.files().map((path) => [path, disk.content(path)]));
}

export class Mishap {
  readonly paths: readonly string[];
  readonly #disk: MemoryDisk;
  readonly #before: Copy;
  readonly #after: Copy;
  readonly #unreadable = new Set<string>();

  /** Hits one file of the kind, or all. `source` has the older files, or those of the other node. */
  constructor(disk: MemoryDisk, file: FileKind, kind: MishapKind, source: Copy, random: Random) {
    this.#disk = disk;
    const before = (this.#before = copyOf(disk));
    const isCopied = kind === 'older' || kind === 'newer' || kind === "another node's";
    const all = [...new Set([...before.keys(), ...(isCopied ? source.keys() : [])])].filter((path) =>
      kind === 'newer' ? !FILES[file]!.test(path) && !OF_JOURNAL.test(path) : FILES[file]!.test(path),
    );
    const hitsAll = kind === 'newer' || file.endsWith('/') || random.next() < 0.5;
    this.paths = hitsAll ? all : all.splice(below(random, all.length), 1);
    // `cp` writes into the file that a node has open, and `rsync` puts another in its place.
    const isInPlace = random.next() < 0.5;
    for (const path of this.paths) {
      const own = before.get(path);
      if (kind === 'unreadable' || kind === 'unopenable') this.#unreadable.add(path);
      else if (kind === 'emptied') this.#put(path, new Uint8Array(0), isInPlace);
      else if (kind === 'cut') this.#put(path, own!.subarray(0, below(random, own!.length)), isInPlace);
      else this.#put(path, isCopied ? source.get(path) : undefined, isInPlace);
    }
    this.#after = copyOf(disk);
    if (kind === 'unopenable') failFiles(disk, this.#unreadable, 'open', 'EIO');
    else if (isInPlace) failFiles(disk, this.#unreadable, 'open', 'EACCES');
    else failFiles(disk, this.#unreadable, 'read', 'EIO');
  }

  /** Puts the files back. If the node `hasContinued` without them, it keeps those that it has written since. */
  undo(hasContinued: boolean): void {
    this.#unreadable.clear();
    const now = copyOf(this.#disk);
    for (const path of this.paths) {
      const [before, after, present] = [this.#before.get(path), this.#after.get(path), now.get(path)];
      if (isSame(before, after)) continue;
      if (!hasContinued || present === undefined || isSame(present, after)) this.#put(path, before, false);
      // A page file is only appended to.
      else if (path.endsWith('.pages') && before !== undefined && after !== undefined)
        this.#put(path, Buffer.concat([before, present.subarray(before.length)]), false);
    }
  }

  #put(path: string, bytes: Uint8Array | undefined, isInPlace: boolean): void {
    const disk = this.#disk;
    if (disk.exists(path) && (bytes === undefined || !isInPlace)) disk.unlink(path);
    if (bytes !== undefined) {
      disk.mkdir(posix.dirname(path));
      withFile(disk, disk.open(path, disk.exists(path) ? 'write' : 'create'), (fd) => {
        disk.truncate(fd, 0);
        disk.write(fd, [bytes], 0);
        disk.datasync(fd);
      });
    }
    disk.syncDirectory(posix.dirname(path));
  }
}

function isSame(a: Uint8Array | undefined, b: Uint8Array | undefined): boolean {
  return a === undefined || b === undefined ? a === b : Buffer.compare(a, b) === 0;
}
