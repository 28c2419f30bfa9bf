import type { NodeId } from '../../core/types.ts';
import { attempt, isOutOfReach } from '../disk/disk-error.ts';
import { type Disk, readAt, withFile } from '../disk/disk.ts';
import { readCheckedFile, writeCheckedFile } from '../parity/checked-file.ts';
import { reinstate } from '../parity/parity-file.ts';
import { decodeIdentity, encodeIdentity, type Identity, IDENTITY_FILE, writeIdentity } from './identity.ts';
import { PEER_FILE, PeerFile } from './peer-file.ts';

/** The files `identity` and `peers` of a running node, which has all of both in memory. */
export class SmallFiles {
  identity: Identity;
  readonly peers: PeerFile;
  readonly #path: string;
  #identityBytes: Uint8Array;

  /**
   * `accept` throws if the directory is not this node's. Nothing has been changed by then. `impatient` reads the files
   * that have failed at an earlier start, so that a bad sector does not delay every start.
   */
  constructor(disk: Disk, path: string, accept: (identity: Identity) => void, impatient: Disk = disk) {
    this.#path = path;
    this.#identityBytes = readCheckedFile(disk, `${path}/${IDENTITY_FILE}`);
    this.identity = decodeIdentity(this.#identityBytes, `${path}/${IDENTITY_FILE}`);
    accept(this.identity);
    reinstate(disk, `${path}/${PEER_FILE}`);
    this.peers = new PeerFile(disk, path);
    this.peers.mergeUnread(impatient);
  }

  /** See `OpenOptions.peers`. */
  get peerIds(): NodeId[] | undefined {
    const { identity, peers } = this;
    const all = [...identity.members.map(({ id }) => id), ...peers.known.map(([id]) => id)];
    return peers.damage === null ? all.filter((id) => id !== identity.nodeId) : undefined;
  }

  /** What each file should hold. */
  get contents(): (readonly [name: string, bytes: Uint8Array])[] {
    const { bytes } = this.peers;
    return [[IDENTITY_FILE, this.#identityBytes], ...(bytes === null ? [] : [[PEER_FILE, bytes] as const])];
  }

  /** Durable when it returns. */
  setIdentity(disk: Disk, identity: Identity): void {
    writeIdentity(disk, this.#path, identity);
    this.identity = identity;
    this.#identityBytes = encodeIdentity(identity);
  }

  /** Writes again those that are missing or hold something else. Returns their paths: `gone` has those that the disk did not take. */
  restore(disk: Disk): { readonly rewritten: string[]; readonly gone: string[] } {
    const outcome = { rewritten: [] as string[], gone: [] as string[] };
    for (const [name, bytes] of this.contents) {
      const file = `${this.#path}/${name}`;
      if (!differs(disk, file, bytes)) continue;
      const isWritten = attempt(() => writeCheckedFile(disk, this.#path, name, bytes)) !== null;
      outcome[isWritten ? 'rewritten' : 'gone'].push(file);
    }
    return outcome;
  }
}

function differs(disk: Disk, file: string, bytes: Uint8Array): boolean {
  try {
    const found = withFile(disk, disk.open(file, 'read'), (fd) => readAt(disk, fd, 0, bytes.length + 1));
    return Buffer.compare(found, bytes) !== 0;
  } catch (error) {
    return isOutOfReach(error);
  }
}
