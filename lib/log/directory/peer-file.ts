import { CordwoodError } from '../../../protocol/errors.ts';
import type { NodeId } from '../../core/types.ts';
import { attempt, diskErrorCode, unlessDeleted } from '../disk/disk-error.ts';
import type { Disk } from '../disk/disk.ts';
import {
  decodeCheckedLine,
  encodeCheckedLine,
  mustReadParity,
  readCheckedFile,
  writeCheckedFile,
} from '../parity/checked-file.ts';
import { PARITY_SUFFIX, removeParity } from '../parity/parity-file.ts';

export const PEER_FILE = 'peers';
/** The names under which files are kept that the disk could not read. If all are in use, the last one is reused. */
const UNREAD_PEER_FILES: readonly string[] = [1, 2, 3, 4].map((n) => `${PEER_FILE}.unread-${n}`);
const VERSION = 1;
/** How many assigned numbers are stored. If there are more, all numbers below the stored ones count as assigned. */
const MAX_GIVEN = 64;

interface Remembered {
  readonly peers: ReadonlyMap<NodeId, string>;
  /** Numbers that were assigned to new nodes, with the directory that each is for. */
  readonly given: ReadonlyMap<NodeId, string>;
  readonly bytes?: Uint8Array;
  /** Set if the file has replaced a damaged one. */
  readonly isPartial?: true | undefined;
}

interface Stored {
  readonly format: unknown;
  readonly peers: [NodeId, string][];
  readonly given?: [NodeId, string][];
  readonly isPartial?: true;
}

interface Fault {
  readonly reason: string;
  /** The disk has failed to deliver the file or its parity, so their bytes may be intact. */
  readonly isUnread: boolean;
}

const NOTHING: Remembered = { peers: new Map(), given: new Map() };

/**
 * Remembers permanently which incarnation a node has met under each node id, and which numbers were assigned to new
 * nodes. Stored in the file `peers` of its data directory: one line of JSON and the CRC-32 of that line in hex,
 * replaced as a whole.
 *
 * The file is written only once for each peer in a node's life, so the calling thread writes it itself. The peer is
 * durably remembered when `remember` returns, and only then may it be trusted.
 *
 * A file that the disk cannot read is never overwritten. It stays in place during a quarantine (`suspendWrites`). It is
 * renamed when the node continues without it, and each start tries to read it again (`mergeUnread`).
 */
export class PeerFile {
  readonly #disk: Disk;
  readonly #directory: string;
  #known: Remembered;
  /** Set while a file that could not be read has the name `peers`. */
  #isUnread: boolean;
  #isSuspended = false;

  /**
   * What is wrong with the file; null: nothing. If it is damaged, no peers are known, and the next directory met under
   * each id is accepted.
   */
  readonly damage: string | null;

  /** @throws CordwoodError `INCOMPATIBLE_VERSION` */
  constructor(disk: Disk, directory: string) {
    this.#disk = disk;
    this.#directory = directory;
    const file = `${directory}/${PEER_FILE}`;
    let found = read(disk, file);
    // A crash has come between the rename of an unreadable file and the write of its replacement.
    if (found === NOTHING && this.#unreadPaths.some((path) => disk.exists(path)))
      found = { reason: `${file} could not be read, and has not been replaced`, isUnread: true };
    this.damage = 'reason' in found ? found.reason : null;
    this.#isUnread = 'reason' in found && found.isUnread;
    this.#known = 'reason' in found ? { ...NOTHING, isPartial: true } : found;
  }

  /**
   * If the file could not be read, keeps new records only in memory and returns true. The next start then finds either
   * the whole file or the same fault. The node must not vote until `resumeWrites` has returned.
   */
  suspendWrites(): boolean {
    return (this.#isSuspended = this.#isUnread);
  }

  /** Makes the records since `suspendWrites` durable. If the disk fails, throws its error and can be called again. */
  resumeWrites(): void {
    if (this.#isSuspended) this.#write(this.#known);
    this.#isSuspended = false;
  }

  /** Adds the records of renamed files that `reader` can read now, and removes those files. Never throws. */
  mergeUnread(reader: Disk): void {
    if (this.damage !== null) return;
    for (const path of this.#unreadPaths.reverse())
      attempt(() => {
        const old = read(reader, path);
        if (old === NOTHING || 'reason' in old) return;
        // The older record wins: without it, this node has accepted whichever directory it met.
        const peers = new Map([...this.#known.peers, ...old.peers]);
        const given = new Map(sorted(new Map([...this.#known.given, ...old.given])).slice(-MAX_GIVEN));
        this.#write({ ...this.#known, peers, given });
        removeParity(this.#disk, path);
        this.#disk.unlink(path);
      });
  }

  /** What the file should hold; null if there is none, or it is damaged. */
  get bytes(): Uint8Array | null {
    return this.#known.bytes ?? null;
  }

  /** Whether the file exists, and has never been recreated after damage. */
  get isComplete(): boolean {
    return this.bytes !== null && this.#known.isPartial !== true;
  }

  /** Every peer met, in order of id. */
  get known(): readonly (readonly [id: NodeId, incarnation: string])[] {
    return sorted(this.#known.peers);
  }

  /** The highest number that was assigned to a new node; 0: none was. */
  get highestGiven(): NodeId {
    return Math.max(0, ...this.#known.given.keys());
  }

  /** The incarnation met under this id; undefined: no such peer was met. */
  incarnationOf(id: NodeId): string | undefined {
    return this.#known.peers.get(id);
  }

  /** Remembers a peer, durably when this returns. If the disk fails, throws its error and remembers nothing. */
  remember(id: NodeId, incarnation: string): void {
    this.#replace({ ...this.#known, peers: new Map(this.#known.peers).set(id, incarnation) });
  }

  /**
   * Assigns the number `id` to a new directory, durably when this returns. Returns false if another directory has it.
   * If the disk fails, throws its error and assigns nothing.
   */
  give(id: NodeId, incarnation: string): boolean {
    const { given } = this.#known;
    const owner = given.get(id);
    if (owner !== undefined) return owner === incarnation;
    if (given.size >= MAX_GIVEN && id < Math.min(...given.keys())) return false;
    this.#replace({
      ...this.#known,
      given: new Map(sorted(given).slice(1 - MAX_GIVEN)).set(id, incarnation),
    });
    return true;
  }

  get #unreadPaths(): string[] {
    return UNREAD_PEER_FILES.map((name) => `${this.#directory}/${name}`);
  }

  #renameUnread(): void {
    const [disk, from] = [this.#disk, `${this.#directory}/${PEER_FILE}`];
    const to = this.#unreadPaths.find((path) => !disk.exists(path)) ?? this.#unreadPaths.at(-1)!;
    removeParity(disk, to);
    for (const suffix of ['', PARITY_SUFFIX]) unlessDeleted(() => disk.rename(from + suffix, to + suffix));
    disk.syncDirectory(this.#directory);
    this.#isUnread = false;
  }

  #replace(next: Remembered): void {
    if (this.#isSuspended) this.#known = next;
    else this.#write(next);
  }

  #write(next: Remembered): void {
    if (this.#isUnread) this.#renameUnread();
    const given = next.given.size === 0 ? {} : { given: sorted(next.given) };
    const bytes = encodeCheckedLine({
      format: VERSION,
      peers: sorted(next.peers),
      ...given,
      isPartial: next.isPartial,
    });
    writeCheckedFile(this.#disk, this.#directory, PEER_FILE, bytes);
    this.#known = { ...next, bytes };
  }
}

function sorted(numbers: ReadonlyMap<NodeId, string>): [id: NodeId, incarnation: string][] {
  return [...numbers].sort(([a], [b]) => a - b);
}

function read(disk: Disk, file: string): Remembered | Fault {
  let bytes: Uint8Array;
  let stored: Stored | undefined;
  try {
    if (!disk.exists(file)) return NOTHING;
    bytes = readCheckedFile(disk, file);
    stored = decodeCheckedLine(bytes) as Stored | undefined;
    if (stored === undefined) mustReadParity(disk, file);
  } catch (error) {
    const code = diskErrorCode(error);
    if (code !== 'EIO' && code !== 'EFBIG') throw error;
    return { reason: `${file} cannot be read (${code})`, isUnread: code === 'EIO' };
  }
  if (stored === undefined) return { reason: `${file} does not verify`, isUnread: false };
  const { format, peers, given = [] } = stored;
  if (format !== VERSION)
    throw new CordwoodError(
      'INCOMPATIBLE_VERSION',
      `${file} has format ${String(format)}, which this version of Cordwood does not support`,
    );
  return { peers: new Map(peers), given: new Map(given), bytes, isPartial: stored.isPartial };
}
