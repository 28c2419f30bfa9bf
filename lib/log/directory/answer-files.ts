import { ByteWriter, readU32, readU64 } from '../../../protocol/byte-writer.ts';
import { crcOf } from '../../../protocol/crc.ts';
import { decodeTermTails, encodeTermTails, type TermTail } from '../../../protocol/peer/term-tails.ts';
import type { Index, NodeId, Term } from '../../core/types.ts';
import { type Disk, readSmallFile, replaceSmallFile, writeFully } from '../disk/disk.ts';

/** A file ends after the write that makes it this large. */
const FILE_BYTES = 1 << 20;
/**
 * The number of files to keep although a snapshot covers them. Followers learn of a commit later than the
 * client does. If all nodes stop in between and start with other code, only these records show which node has
 * answered.
 */
const KEPT_FILES = 2;
const MAX_FILE_BYTES = 64 << 20;
const HEADER_BYTES = 28;
const FILE_NAME = /^\d{12}$/;
const DIVERGED = 'diverged';
const TAILS = 'tails';
const WHOLE = 1;
const ANSWERED = 2;

/** What this node did when it applied an entry. */
export interface AnswerRecord {
  readonly index: Index;
  readonly term: Term;
  /** False if the machine failed in the entry, so that only its first changes are here. */
  readonly isWhole: boolean;
  /** Whether this node has given the entry's answers to clients. */
  readonly isAnswered: boolean;
  /** The digest of each change, as u32. */
  readonly digests: Uint8Array;
}

/** What a node has learned when its state was found to differ from the cluster's. */
export interface Divergence {
  /** The state is wrong from this entry on, or from an earlier one if there is no `digest`. */
  readonly index: Index;
  readonly term: Term;
  /** The digest of that entry on the node that has answered it; null if that is not known. */
  readonly digest: number | null;
  /** The sum of that node's answers up to that entry, if only this is known. */
  readonly sum?: number | undefined;
  /** The node from which it differs. */
  readonly peer: NodeId;
  /** Whether this node has also given clients results from its own history. */
  readonly isUndecidable: boolean;
  /** Whether an operator has chosen the state of `peer`. */
  readonly isSettled?: boolean | undefined;
  /** Which of the two has returned after the log was compacted, so that it cannot catch up with its own history. */
  readonly lateNode?: NodeId | undefined;
}

/**
 * The files in which a node keeps a digest of each command that it has applied since its last snapshot, so that a
 * restart notices code that would do something else. Each is a sequence of records:
 * ```
 * | crc u32 | digestBytes u32 | index u64 | term u64 | flags u32 | digests … |
 * ```
 * Records reach the operating system before any answer leaves, so they outlast the process. They are not synced, which
 * would double the time of every commit: a power cut may take the last ones, and those entries then go unchecked.
 */
export class AnswerFiles {
  readonly path: string;
  readonly #disk: Disk;
  /** Begins each checksum, so that the files of another node count as empty. */
  readonly #owner: number;
  readonly #isSynced: boolean;
  /** The last index in each file that is complete, by its name, oldest first. */
  readonly #files = new Map<string, Index>();
  #lastNumber = 0;
  #open: { readonly fd: number; readonly name: string; bytes: number } | null = null;
  readonly #pending = new ByteWriter(4096);
  #lastIndex: Index = 0;

  /** `isSynced`: each file is synced when it is complete. */
  constructor(disk: Disk, path: string, owner: number, isSynced = false) {
    this.#isSynced = isSynced;
    this.#disk = disk;
    this.path = path;
    this.#owner = owner;
  }

  /** Yields the records of earlier processes, in the order of writing. Read them to the end before adding any. */
  *read(): Generator<AnswerRecord, void, undefined> {
    const disk = this.#disk;
    const names = disk.exists(this.path)
      ? disk.readdir(this.path).filter((name) => FILE_NAME.test(name))
      : [];
    for (const name of names.sort()) {
      this.#lastNumber = Number(name);
      this.#files.set(name, 0);
      for (const record of this.#recordsIn(name, 0)) {
        this.#files.set(name, record.index);
        yield record;
      }
    }
  }

  /** Returns the records that there are of whole entries from `first` to `last`, in that order. */
  between(first: Index, last: Index): AnswerRecord[] {
    const names = [...this.#files].filter(([, end]) => end >= first).map(([name]) => name);
    const found = new Map<Index, AnswerRecord>();
    for (const name of this.#open === null ? names : [...names, this.#open.name]) {
      for (const record of this.#recordsIn(name, first))
        if (record.isWhole && record.index <= last) found.set(record.index, record);
      if ((this.#files.get(name) ?? 0) >= last) break;
    }
    return [...found.values()].sort((a, b) => a.index - b.index);
  }

  /** Yields the records that have been written so far of the entries from `first` on, in the order of writing. */
  *from(first: Index): Generator<AnswerRecord, void, undefined> {
    for (const name of [...this.#files.keys(), ...(this.#open === null ? [] : [this.#open.name])])
      if (this.#files.has(name) || name === this.#open?.name) yield* this.#recordsIn(name, first);
  }

  *#recordsIn(name: string, first: Index): Generator<AnswerRecord, void, undefined> {
    const bytes = readSmallFile(this.#disk, `${this.path}/${name}`, MAX_FILE_BYTES);
    for (let at = 0, end = 0; at + HEADER_BYTES <= bytes.length; at = end) {
      end = at + HEADER_BYTES + readU32(bytes, at + 4);
      if (first > 0 && readU64(bytes, at + 8) < first) continue;
      if (end > bytes.length || crcOf(bytes, at + 4, end, this.#owner) !== readU32(bytes, at)) break;
      const digests = bytes.subarray(at + HEADER_BYTES, end);
      const flags = readU32(bytes, at + 24);
      const [isWhole, isAnswered] = [(flags & WHOLE) !== 0, (flags & ANSWERED) !== 0];
      yield { index: readU64(bytes, at + 8), term: readU64(bytes, at + 16), isWhole, isAnswered, digests };
    }
  }

  add({ index, term, isWhole, isAnswered, digests }: AnswerRecord): void {
    const out = this.#pending;
    const start = out.position;
    out.u32(0).u32(digests.length).u64(index).u64(term);
    out.u32((isWhole ? WHOLE : 0) | (isAnswered ? ANSWERED : 0)).bytes(digests, 0, digests.length);
    out.patchU32(start, crcOf(out.buffer, start + 4, out.position, this.#owner));
    this.#lastIndex = index;
  }

  /** Writes the added records. If that throws, they are lost, and the next ones begin a new file. */
  flush(): void {
    const pending = this.#pending;
    if (pending.position === 0) return;
    const bytes = pending.buffer.subarray(0, pending.position);
    pending.clear();
    const file = (this.#open ??= this.#create());
    try {
      file.bytes += writeFully(this.#disk, file.fd, [bytes], file.bytes);
    } catch (error) {
      this.close();
      throw error;
    }
    if (file.bytes >= FILE_BYTES) this.close();
  }

  /** Removes the complete files that have no entry after `index`, except for the newest `kept` of them. */
  removeThrough(index: Index, kept: number = KEPT_FILES): void {
    const covered = [...this.#files].filter(([, last]) => last <= index);
    for (const [name] of covered.slice(0, Math.max(0, covered.length - kept))) {
      this.#files.delete(name);
      this.#disk.unlink(`${this.path}/${name}`);
    }
  }

  /** Returns what `storeTails` has stored; nothing if it does not verify. */
  readTails(): TermTail[] {
    const path = `${this.path}/${TAILS}`;
    if (!this.#disk.exists(path)) return [];
    const bytes = readSmallFile(this.#disk, path, MAX_FILE_BYTES);
    if (bytes.length < 4 || crcOf(bytes, 4, bytes.length, this.#owner) !== readU32(bytes, 0)) return [];
    return decodeTermTails(bytes.subarray(4)) ?? [];
  }

  /** Synced, because the entries may be gone from the log. The old tails go even if that fails: they may be wrong by now. */
  storeTails(tails: readonly TermTail[]): void {
    let isStored = false;
    try {
      if (tails.length === 0) return;
      const out = new ByteWriter(1024).u32(0).bytes(encodeTermTails(tails));
      out.patchU32(0, crcOf(out.buffer, 4, out.position, this.#owner));
      if (!this.#disk.exists(this.path)) this.#disk.mkdir(this.path);
      replaceSmallFile(this.#disk, this.path, TAILS, out.take());
      isStored = true;
    } finally {
      const path = `${this.path}/${TAILS}`;
      if (!isStored && this.#disk.exists(path)) this.#disk.unlink(path);
    }
  }

  get divergencePath(): string {
    return `${this.path}/${DIVERGED}`;
  }

  /** Returns what `noteDivergence` has stored; null if nothing. A note that cannot be read still says that the state is wrong. */
  readDivergence(): Divergence | null {
    if (!this.#disk.exists(this.divergencePath)) return null;
    const text = Buffer.from(readSmallFile(this.#disk, this.divergencePath, MAX_FILE_BYTES)).toString();
    const unknown: Divergence = { index: 0, term: 0, digest: null, peer: 0, isUndecidable: false };
    try {
      return { ...unknown, ...(JSON.parse(text) as Partial<Divergence>) };
    } catch {
      return unknown;
    }
  }

  /** Unlike the records, this is synced. */
  noteDivergence(divergence: Divergence): void {
    if (!this.#disk.exists(this.path)) this.#disk.mkdir(this.path);
    replaceSmallFile(this.#disk, this.path, DIVERGED, Buffer.from(`${JSON.stringify(divergence)}\n`));
  }

  /** Called when the state is right again: removes the records from `index` on, which are wrong, and then the note. */
  endDivergence(index: Index): void {
    this.removeFrom(index);
    this.removeDivergence();
  }

  removeDivergence(): void {
    if (!this.#disk.exists(this.divergencePath)) return;
    this.#disk.unlink(this.divergencePath);
    this.#disk.syncDirectory(this.path);
  }

  /** Removes the records from `index` on, and those that have not been flushed. */
  removeFrom(index: Index): void {
    this.#pending.clear();
    this.close();
    const kept = [...this.read()].filter((record) => record.index < index);
    this.removeThrough(Infinity, 0);
    for (const record of kept) this.add(record);
    if (this.#disk.exists(this.path)) this.#disk.syncDirectory(this.path);
    this.flush();
    this.storeTails(this.readTails().filter(({ first, digests }) => first + digests.length <= index));
  }

  /** Completes the file that is being written. */
  close(): void {
    const file = this.#open;
    if (file === null) return;
    this.#open = null;
    this.#files.set(file.name, this.#lastIndex);
    if (this.#isSynced) this.#disk.datasync(file.fd);
    this.#disk.close(file.fd);
  }

  #create(): { readonly fd: number; readonly name: string; bytes: number } {
    const name = String(++this.#lastNumber).padStart(12, '0');
    if (!this.#disk.exists(this.path)) this.#disk.mkdir(this.path);
    return { fd: this.#disk.open(`${this.path}/${name}`, 'create'), name, bytes: 0 };
  }
}
