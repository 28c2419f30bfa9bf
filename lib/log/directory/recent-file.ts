import { ByteWriter, readU32 } from '../../../protocol/byte-writer.ts';
import { crc32 } from '../../../protocol/crc.ts';
import { attempt } from '../disk/disk-error.ts';
import { type Disk, readSmallFile, withFile, writeFully } from '../disk/disk.ts';
import type { Identity } from './identity.ts';

const RECENT_FILE = 'recent';
const FORMAT = 1;
const MAX_BYTES = 1 << 30;

/** Identifies the snapshot to which the file belongs. */
interface SnapshotId {
  readonly meta: { readonly index: number; readonly term: number };
  readonly digest: string;
}

/**
 * The optional file that holds recent changes across a clean restart (docs/internals/storage.md, "recent"). It is written
 * in place and without fsync, because an incomplete file fails its checksum and is then treated as absent.
 */
export class RecentFile {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #path: string;
  readonly #owner: readonly string[];

  constructor(disk: Disk, directory: string, identity: Pick<Identity, 'clusterId' | 'incarnation'>) {
    this.#disk = disk;
    this.#directory = directory;
    this.#path = `${directory}/${RECENT_FILE}`;
    this.#owner = [identity.clusterId, identity.incarnation];
  }

  /** Returns the sections by name; null unless the file is intact and was written for this directory and snapshot. */
  read(snapshot: SnapshotId): Map<string, Uint8Array> | null {
    const bytes = attempt(() => readSmallFile(this.#disk, this.#path, MAX_BYTES));
    const label = this.#label(snapshot);
    if (bytes === null || !label.equals(bytes.subarray(0, label.length))) return null;
    const end = bytes.length - 4;
    if (crc32(bytes.subarray(0, end)) !== readU32(bytes, end)) return null;
    const sections = new Map<string, Uint8Array>();
    for (let at = label.length; at < end;) {
      const contentAt = at + 8 + readU32(bytes, at);
      const name = Buffer.from(bytes.subarray(at + 8, contentAt)).toString();
      at = contentAt + readU32(bytes, at + 4);
      sections.set(name, bytes.subarray(contentAt, at));
    }
    return sections;
  }

  /** Creates the file, which must not exist. The content of each section is given in non-empty pieces. */
  write(snapshot: SnapshotId, sections: ReadonlyMap<string, readonly Uint8Array[]>): void {
    const pieces: Uint8Array[] = [this.#label(snapshot)];
    for (const [text, content] of sections) {
      const name = Buffer.from(text);
      const bytes = content.reduce((sum, piece) => sum + piece.length, 0);
      pieces.push(new ByteWriter(8 + name.length).u32(name.length).u32(bytes).bytes(name).take());
      for (const piece of content) pieces.push(piece);
    }
    pieces.push(new ByteWriter(4).u32(pieces.reduce((crc, piece) => crc32(piece, crc), 0)).take());
    const disk = this.#disk;
    withFile(disk, disk.open(this.#path, 'create'), (fd) => writeFully(disk, fd, pieces, 0));
  }

  /** Removes the file durably, if it exists. */
  remove(): void {
    if (!this.#disk.exists(this.#path)) return;
    this.#disk.unlink(this.#path);
    this.#disk.syncDirectory(this.#directory);
  }

  #label({ meta, digest }: SnapshotId): Buffer {
    return Buffer.from(`${JSON.stringify([FORMAT, ...this.#owner, meta.index, meta.term, digest])}\n`);
  }
}
