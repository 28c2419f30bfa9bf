import { CordwoodError } from '../../../protocol/errors.ts';
import type { NodeId } from '../../core/types.ts';
import { diskErrorCode } from '../disk/disk-error.ts';
import type { Disk } from '../disk/disk.ts';
import {
  decodeCheckedLine,
  encodeCheckedLine,
  readCheckedFile,
  writeCheckedFile,
} from '../parity/checked-file.ts';

export const PEER_FILE = 'peers';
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

const NOTHING: Remembered = { peers: new Map(), given: new Map() };

/**
 * Remembers permanently which incarnation a node has met under each node id, and which numbers were assigned to new
 * nodes. Stored in the file `peers` of its data directory: one line of JSON and the CRC-32 of that line in hex,
 * replaced as a whole.
 *
 * The file is written only once for each peer in a node's life, so the calling thread writes it itself. The peer is
 * durably remembered when `remember` returns, and only then may it be trusted.
 */
export class PeerFile {
  readonly #disk: Disk;
  readonly #directory: string;
  #known: Remembered;

  /**
   * What is wrong with the file; null: nothing. If it is damaged, no peers are known, and the next directory met under
   * each id is accepted.
   */
  readonly damage: string | null;

  /** @throws CordwoodError `INCOMPATIBLE_VERSION` */
  constructor(disk: Disk, directory: string) {
    this.#disk = disk;
    this.#directory = directory;
    const found = read(disk, directory);
    this.damage = typeof found === 'string' ? found : null;
    this.#known = typeof found === 'string' ? { ...NOTHING, isPartial: true } : found;
  }

  /** What the file should hold; null if there is none, or it is damaged. */
  get bytes(): Uint8Array | null {
    return this.#known.bytes ?? null;
  }

  /** Whether the file exists, and has never been begun anew after damage. */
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

  #replace(next: Remembered): void {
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

function read(disk: Disk, directory: string): Remembered | string {
  const file = `${directory}/${PEER_FILE}`;
  let bytes: Uint8Array;
  try {
    if (!disk.exists(file)) return NOTHING;
    bytes = readCheckedFile(disk, file);
  } catch (error) {
    const code = diskErrorCode(error);
    if (code !== 'EIO' && code !== 'EFBIG') throw error;
    return `${file} cannot be read (${code})`;
  }
  const stored = decodeCheckedLine(bytes) as Stored | undefined;
  if (stored === undefined) return `${file} does not verify`;
  const { format, peers, given = [] } = stored;
  if (format !== VERSION)
    throw new CordwoodError(
      'INCOMPATIBLE_VERSION',
      `${file} has format ${String(format)}, which this version of Cordwood does not support`,
    );
  return { peers: new Map(peers), given: new Map(given), bytes, isPartial: stored.isPartial };
}
