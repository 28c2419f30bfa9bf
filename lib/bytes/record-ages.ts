import { ByteWriter, readU32, readU64 } from '../../protocol/byte-writer.ts';

/** What is needed of a page file. Its seed names it on other nodes, too. */
interface File {
  readonly seed: number;
  readonly bytes: number;
}

interface Mark {
  readonly position: number;
  readonly index: number;
}

interface FileAges {
  /** The entry at which the last record was added. */
  latest: number;
  /** The same for the records before each of these positions. */
  marks: Mark[];
  /**
   * A lower bound for the ages of all records of the file: the entry of the latest move that `#moves` no
   * longer lists.
   */
  floor: number;
}

const MAX_MOVES = 1024;
/** Only the newest files have more than one mark, so that a snapshot takes 20 bytes for each of the others. */
const MAX_MARKS = 8;
const NEWEST_FILES = 16;
/** `| isMove u32 | seed u32 | position u32 | index u64 |` */
const SAVED_BYTES = 20;

/**
 * Tracks since which log entry each record of a page file has had its content and its place. With this, a
 * peer that is blocked at an earlier entry than this node can still supply a record. Snapshots store the
 * ages, because after a crash of all nodes, each node may be blocked before the snapshot of the next.
 */
export class RecordAges {
  /** The entry that is being applied, or was last; `Infinity` while a state is restored. */
  index: number = Infinity;
  #byFile = new WeakMap<File, FileAges>();
  /** The latest records that have come to stand for other keys. */
  #moves: (Mark & { readonly file: File })[] = [];
  #floor = 0;

  since(file: File, position: number): number {
    const ages = this.#byFile.get(file);
    if (ages === undefined) return Infinity;
    const added = ages.marks.find((mark) => position < mark.position)?.index ?? ages.latest;
    const moved = this.#moves.findLast((move) => move.file === file && move.position === position);
    return Math.max(added, moved?.index ?? 0, ages.floor, this.#floor);
  }

  noteAppend(file: File): void {
    const ages = this.#byFile.get(file);
    if (ages === undefined) this.#byFile.set(file, { latest: this.index, marks: [], floor: 0 });
    else ages.latest = Math.max(ages.latest, this.index);
  }

  /** Called when a record stands for other keys from now on. Null: it is not known which records do. */
  noteMove(file: File | null, position = 0): void {
    if (file === null) this.#floor = Math.max(this.#floor, this.index);
    else if (this.#moves.push({ file, position, index: this.index }) > MAX_MOVES)
      for (const move of this.#moves.splice(0, MAX_MOVES / 2)) {
        const ages = this.#byFile.get(move.file);
        if (ages !== undefined) ages.floor = Math.max(ages.floor, move.index);
      }
  }

  /** Returns the ages of the records that `files` have now. The oldest file comes first. */
  save(files: readonly File[]): Uint8Array {
    const out = new ByteWriter();
    const named = bySeed(files);
    for (const [i, file] of files.entries()) {
      const ages = this.#byFile.get(file);
      if (ages === undefined || named.get(file.seed) !== file) continue;
      // A new node writes pages before its first entry.
      ages.latest = Math.min(ages.latest, this.index);
      if ((ages.marks.at(-1)?.position ?? 0) < file.bytes)
        ages.marks.push({ position: file.bytes, index: ages.latest });
      ages.marks = ages.marks.slice(i < files.length - NEWEST_FILES ? -1 : -MAX_MARKS);
      for (const { position, index } of ages.marks)
        out
          .u32(0)
          .u32(file.seed)
          .u32(position)
          .u64(Math.min(Math.max(index, ages.floor, this.#floor), Number.MAX_SAFE_INTEGER));
    }
    for (const { file, position, index } of this.#moves)
      if (named.get(file.seed) === file)
        out.u32(1).u32(file.seed).u32(position).u64(Math.min(index, Number.MAX_SAFE_INTEGER));
    return out.take();
  }

  /** Called when the state is that of a snapshot of the entry `index`, which may have the result of `save`. */
  restored(index: number, files: readonly File[], saved: Uint8Array = new Uint8Array(0)): void {
    [this.index, this.#floor, this.#moves] = [index, 0, []];
    this.#byFile = new WeakMap(files.map((file) => [file, { latest: index, marks: [], floor: 0 }]));
    const named = bySeed(files);
    for (let at = 0; at + SAVED_BYTES <= saved.length; at += SAVED_BYTES) {
      const file = named.get(readU32(saved, at + 4));
      if (!file) continue;
      const mark = { position: readU32(saved, at + 8), index: Math.min(readU64(saved, at + 12), index) };
      if (readU32(saved, at) === 1) this.#moves.push({ ...mark, file });
      else this.#byFile.get(file)!.marks.push(mark);
    }
  }
}

/** Null if several files have that seed. */
function bySeed(files: readonly File[]): Map<number, File | null> {
  const named = new Map<number, File | null>();
  for (const file of files) named.set(file.seed, named.has(file.seed) ? null : file);
  return named;
}
