import { randomUUID } from 'node:crypto';
import path from 'node:path';
import { readFile, stat } from 'node:fs/promises';
import { clearTimeout, setTimeout } from 'node:timers';
import { labelOf } from '../../../protocol/cluster-label.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { Member, NodeId } from '../../core/types.ts';
import { ADD_TO_DEFAULT, SERVER_MACHINE } from '../../util/default-machine.ts';
import { type DirectoryLock, lockDirectory, type LockRemark } from '../directory-lock/directory-lock.ts';
import { refillReserve } from '../disk/descriptor-reserve.ts';
import { attempt, diskError, diskErrorCode, isOutOfReach, PATH_FAULTS } from '../disk/disk-error.ts';
import { type Disk, untilRoom } from '../disk/disk.ts';
import { LogEngine } from '../engine/log-engine.ts';
import { Reserve } from '../engine/preallocation.ts';
import { recoverLog } from '../recovery/log-recovery.ts';
import { makeDirectory, NodeDisk } from '../disk/node-disk.ts';
import { ownerOfSegments, segmentsIn } from '../segments/segment-reader.ts';
import { VoteFile } from '../recovery/vote-file.ts';
import { pageFilesIn } from '../pages/page-directory.ts';
import { PARITY_SUFFIX, removeParity } from '../parity/parity-file.ts';
import { repairCheckedFile } from '../parity/checked-file.ts';
import { decodeIdentity, type Identity, IDENTITY_FILE, readIdentity, writeIdentity } from './identity.ts';
import { PEER_FILE, type PeerFile } from './peer-file.ts';
import { SmallFiles } from './small-files.ts';
import { waitingDisk } from './waiting-disk.ts';
import { UNFINISHED } from './new-directory.ts';
import { hasJournal, LOG_DIRECTORY, ownerOf, SNAPSHOT_DIRECTORY } from '../directory-layout.ts';
import { defaultLogSizes, type LogSizes } from '../log-store.ts';

const WATCH_MS = 2_000;
/** The small files are scrubbed at one of this many checks. */
const CHECKS_PER_SCRUB = 15;
const SMALL_FILES = [IDENTITY_FILE, PEER_FILE];

/** The running cluster that a new directory joins. */
export type JoinedCluster = Pick<Identity, 'clusterId' | 'clusterIdentity' | 'members'>;

export interface DataDirectoryOptions {
  /** Created if it is missing, readable by its owner only. */
  readonly path: string;
  /** Cluster of a new directory. An existing directory records its own cluster, and the caller compares the two. */
  readonly clusterId: string;
  /** Recorded in a new directory, like `clusterId`. */
  readonly clusterName?: string;
  readonly nodeId: NodeId;
  /** The initial members; stored in the identity of a new directory, ignored for an existing one. */
  readonly members: readonly Member[];
  /** Name of the state machine. If an existing directory records a name, it must be the same. */
  readonly machine?: string;
  /**
   * Called for a new directory, instead of using `clusterId` and `members`, to find out which cluster the node is going
   * to join. If it fails, `open` fails with the same error and leaves nothing behind.
   */
  readonly join?: () => Promise<JoinedCluster>;
  readonly sizes?: Partial<LogSizes>;
}

/**
 * A node's data directory, locked by this process and verified to belong to this node.
 *
 * @example
 * const directory = await DataDirectory.open({ path: 'data/1', clusterId: 'wood', nodeId: 1, members });
 * const log = await openLogStore({ directory, events });
 * // …
 * await log.close();
 * await directory.close();
 */
export class DataDirectory {
  /** Absolute path. */
  readonly path: string;
  readonly files: SmallFiles;
  /** The checksum stored in every segment and snapshot, see `ownerOf`. */
  readonly owner: number;
  /** Which data directory the node has met under each other node id. */
  readonly peers: PeerFile;
  /** Whether this call created the directory. */
  readonly isNew: boolean;
  /** A remark for the node's log if the directory could not be locked in the usual way; otherwise null. */
  readonly lockRemark: LockRemark | null;
  /** The small files whose parity `repairSmallFiles` could not write, each with the reason. */
  readonly parityFaults: Map<string, string> = new Map();
  /** Called when a file is added to `parityFaults`. */
  onParityFault: (file: string, fault: string) => void = () => undefined;
  readonly #lock: DirectoryLock;
  readonly #inode: string | null;
  #nextCheck: NodeJS.Timeout | undefined;
  #lockCheck: Promise<CordwoodError | null> | null = null;
  #checks = 0;
  #isClosed = false;

  /**
   * Locks and opens a directory. Fails with `DIRECTORY_LOCKED`, `WRONG_NODE`, `LOG_DAMAGED` (the identity is missing or
   * unreadable), `INCOMPATIBLE_VERSION` (or the data belongs to another state machine), `BAD_OPTION` (the directory
   * cannot be created or written to), `DISK_FULL` or `LOG_FAILED`.
   */
  static async open(options: DataDirectoryOptions): Promise<DataDirectory> {
    return withLock(options.path, async (directory, lock) => {
      const disk = waitingDisk(directory);
      const isNew =
        !disk.exists(`${directory}/${IDENTITY_FILE}`) ||
        (options.join === undefined && forgetUnused(disk, directory, options.clusterId));
      if (isNew) createDirectory(disk, directory, options, await options.join?.());
      const accept = (identity: Identity): void => checkIdentity(identity, options, directory);
      const files = new SmallFiles(disk, directory, accept, new NodeDisk());
      disk.faults = null;
      return new DataDirectory(directory, files, isNew, lock, await inodeAt(directory).catch(() => null));
    });
  }

  private constructor(
    directory: string,
    files: SmallFiles,
    isNew: boolean,
    lock: DirectoryLock,
    inode: string | null,
  ) {
    this.files = files;
    this.peers = files.peers;
    this.path = directory;
    this.owner = ownerOf(files.identity);
    this.isNew = isNew;
    this.lockRemark = lock.remark;
    this.#lock = lock;
    this.#inode = inode;
  }

  get identity(): Identity {
    return this.files.identity;
  }

  /**
   * Durably records which features the cluster uses, before anything in the directory depends on them. A version that
   * lacks one of them then refuses the directory with an explanation. Throws `DISK_FULL` or `LOG_FAILED`.
   */
  useFeatures(features: readonly string[], disk: Disk = new NodeDisk()): void {
    const { features: before = [], ...identity } = this.identity;
    if (before.join() === features.join()) return;
    this.#setIdentity(features.length === 0 ? identity : { ...identity, features }, disk);
  }

  /** Durably records the cluster's name or identity. Throws `DISK_FULL` or `LOG_FAILED`. */
  recordCluster(facts: Pick<Identity, 'clusterIdentity' | 'clusterName'>, disk: Disk): void {
    this.#setIdentity({ ...this.identity, ...facts }, disk);
  }

  #setIdentity(next: Identity, disk: Disk): void {
    try {
      // A node with a full disk keeps running, so it must be able to record the features that the others
      // activate.
      untilRoom(
        () => this.files.setIdentity(disk, next),
        () => new Reserve(disk, `${this.path}/${LOG_DIRECTORY}`, 0).release(),
      );
    } catch (error) {
      throw diskError(error);
    }
  }

  /**
   * Checks at intervals whether the directory is still in its place and locked, and calls `onLost` once if not. If it were
   * moved or removed, the node would continue to use files that no later start finds, and create new files in whatever is
   * now at the path. Now and then it also calls `repairSmallFiles`.
   */
  watch(onLost: (error: CordwoodError) => void, onRepaired?: (file: string) => void): void {
    const check = async (): Promise<void> => {
      refillReserve();
      const isScrubDue = ++this.#checks % CHECKS_PER_SCRUB === 0;
      // This brings the files into the kernel's cache, so that the node does not wait for the disk below.
      for (const name of isScrubDue ? SMALL_FILES : [])
        await Promise.allSettled(['', PARITY_SUFFIX].map((end) => readFile(`${this.path}/${name}${end}`)));
      const lost = await this.#whyLost();
      if (this.#isClosed) return;
      if (isScrubDue && lost === null) for (const file of this.repairSmallFiles()) onRepaired?.(file);
      // The next check is planned only now, so that checks do not pile up on a disk that hangs.
      if (lost === null) this.watch(onLost, onRepaired);
      else onLost(lost);
    };
    this.#nextCheck = setTimeout(() => void check(), WATCH_MS).unref();
  }

  /** See `SmallFiles.restore`. Rejects if the directory is lost. It blocks this thread only if a file has changed. */
  async check(): Promise<ReturnType<SmallFiles['restore']>> {
    const areInPlace = await Promise.all(
      this.files.contents.map(([name, bytes]) =>
        readFile(`${this.path}/${name}`).then(
          (found) => found.equals(bytes),
          (error: unknown) => !isOutOfReach(error),
        ),
      ),
    );
    const lost = await this.#whyLost();
    if (lost !== null) throw lost;
    return this.#isClosed || areInPlace.every(Boolean)
      ? { rewritten: [], gone: [] }
      : this.files.restore(new NodeDisk());
  }

  /** Repairs `identity` and `peers` from their parity, or the other way round. Returns the files that were damaged. */
  repairSmallFiles(disk: Disk = new NodeDisk()): string[] {
    const files = SMALL_FILES.map((name) => `${this.path}/${name}`);
    return files.filter((file) => {
      const outcome = attempt(() => repairCheckedFile(disk, file));
      if (outcome === null) return false;
      const { isRepaired, parityFault } = outcome;
      if (parityFault === null) this.parityFaults.delete(file);
      else {
        if (!this.parityFaults.has(file)) this.onParityFault(file, parityFault);
        this.parityFaults.set(file, parityFault);
      }
      return isRepaired;
    });
  }

  /** Releases the directory; the log must be closed first. Idempotent. */
  close(): Promise<void> {
    this.#isClosed = true;
    clearTimeout(this.#nextCheck);
    return this.#lock.release();
  }

  /** Null if the directory is not lost, or if the disk cannot tell. */
  #whyLost(): Promise<CordwoodError | null> {
    // Callers share one check: two concurrent renewals of the lock would mistake each other for another
    // process.
    return (this.#lockCheck ??= this.#checkLock().finally(() => (this.#lockCheck = null)));
  }

  async #checkLock(): Promise<CordwoodError | null> {
    try {
      if (this.#isClosed || (await this.#lock.isVisible())) return null;
      if (!(await this.#isInPlace())) {
        const message =
          `${this.path} was moved, removed or replaced while the node was running; ` +
          'restart the node with the current path of its data directory';
        return new CordwoodError('LOG_FAILED', message);
      }
      await this.#lock.renew();
      return null;
    } catch (error) {
      return CordwoodError.is(error) && error.code === 'DIRECTORY_LOCKED' ? error : null;
    }
  }

  /**
   * Whether the path still leads to this node's directory. One that has only been emptied, as by `rm -r dir/*`, is the same
   * directory, and the node fills it again. An empty one that was created or mounted in its place is not: the data is elsewhere.
   */
  async #isInPlace(): Promise<boolean> {
    const incarnation = await incarnationAt(this.path);
    if (incarnation !== null) return incarnation === this.identity.incarnation;
    return this.#inode !== null && (await inodeAt(this.path)) === this.#inode;
  }
}

/** Makes a directory if it is missing, locks it, and calls `use`. If that fails, the lock is released. */
async function withLock<T>(
  where: string,
  use: (directory: string, lock: DirectoryLock) => Promise<T>,
): Promise<T> {
  const directory = path.resolve(where);
  let lock: DirectoryLock | undefined;
  try {
    makeDirectory(directory);
    lock = await lockDirectory(directory);
    return await use(directory, lock);
  } catch (error) {
    await lock?.release();
    throw unusable(error, directory);
  }
}

/** Returns the device and inode of a directory; null if it is missing, or its file system has no such numbers. */
async function inodeAt(path: string): Promise<string | null> {
  try {
    const { dev, ino } = await stat(path, { bigint: true });
    return ino === 0n ? null : `${dev}:${ino}`;
  } catch (error) {
    if (diskErrorCode(error) === 'ENOENT') return null;
    throw error;
  }
}

async function incarnationAt(path: string): Promise<string | null> {
  const file = `${path}/${IDENTITY_FILE}`;
  try {
    return decodeIdentity(await readFile(file), file).incarnation;
  } catch (error) {
    if (diskErrorCode(error) === 'ENOENT') return null;
    throw error;
  }
}

/**
 * Creates a new node's directory. The identity is written last: if a directory has an identity, it also had a log. A
 * log that is missing later therefore means damage, and not a new node, which might vote a second time. If an earlier
 * call was interrupted, this one starts over.
 */
export function createDirectory(
  disk: Disk,
  directory: string,
  options: Omit<DataDirectoryOptions, 'path' | 'join'>,
  joined?: JoinedCluster,
  incarnation: string = randomUUID(),
): Identity {
  refuseForeign(disk, directory);
  const { members } = joined ?? options;
  const { clusterName, machine } = options;
  const identity: Identity = {
    ...labelOf(joined ?? options),
    ...(clusterName === undefined ? {} : { clusterName }),
    nodeId: options.nodeId,
    incarnation,
    members,
    createdMs: Date.now(),
    ...(machine === undefined ? {} : { machine }),
    ...(joined === undefined ? {} : { joined: true }),
  };
  disk.mkdir(`${directory}/${SNAPSHOT_DIRECTORY}`);
  const owner = ownerOf(identity);
  LogEngine.format(disk, `${directory}/${LOG_DIRECTORY}`, {
    sizes: { ...defaultLogSizes, ...options.sizes },
    owner,
  });
  VoteFile.create(disk, directory, owner).close();
  disk.syncDirectory(directory);
  writeIdentity(disk, directory, identity);
  syncNameOf(disk, directory);
  return identity;
}

function syncNameOf(disk: Disk, directory: string): void {
  try {
    disk.syncDirectory(path.dirname(directory));
  } catch (error) {
    // Services often have a directory inside one that their user can enter but not read. Then another user has created
    // the name of the directory and is responsible for making it durable.
    if (diskErrorCode(error) !== 'EACCES') throw error;
  }
}

/**
 * Refuses a directory that has data and no identity. An interrupted creation leaves one that can be overwritten;
 * otherwise the node has lost its identity. Also refuses one that is a level above or below a node's data.
 *
 * @throws CordwoodError `LOG_DAMAGED`, `BAD_OPTION`
 */
export function refuseForeign(disk: Disk, directory: string): void {
  const logDirectory = `${directory}/${LOG_DIRECTORY}`;
  const snapshotDirectory = `${directory}/${SNAPSHOT_DIRECTORY}`;
  if (disk.exists(`${directory}/${UNFINISHED}`)) {
    const message =
      `${directory} is incomplete because a restore or recovery was interrupted: ` +
      "run 'cordwood restore' or 'cordwood recover' again";
    throw new CordwoodError('LOG_DAMAGED', message);
  }
  refuseWrongLevel(disk, directory);
  const snapshots = disk.exists(snapshotDirectory) ? disk.readdir(snapshotDirectory).length : 0;
  const segments = disk.exists(logDirectory) ? segmentsIn(disk, logDirectory) : [];
  const untouched = segments.length === 0 || (segments.length === 1 && isPristine(disk, logDirectory));
  // A node meets no peers before it has an identity with which to introduce itself.
  if (snapshots === 0 && untouched && !disk.exists(`${directory}/${PEER_FILE}`)) {
    if (pageFilesIn(disk, directory).length === 0) return;
    const advice = 'copy or mount the rest of the directory, or start with an empty one';
    throw new CordwoodError(
      'LOG_DAMAGED',
      `${directory} holds page files, but no identity, log or snapshot: ${advice}`,
    );
  }
  const remedy = disk.exists(`${directory}/${IDENTITY_FILE}${PARITY_SUFFIX}`)
    ? ': create it as an empty file, and the node will rebuild it from its parity file at the next start'
    : ': put the file back, or salvage the data with `cordwood recover`';
  throw new CordwoodError(
    'LOG_DAMAGED',
    `${directory} holds a log, but its file 'identity' is missing${remedy}`,
  );
}

/**
 * `cordwood restore`, `recover` and `local up` write the directory of node N to DIR/N, and with `--id` to DIR itself. A
 * node that is given the other of the two would begin an empty cluster beside the data, and take writes.
 */
function refuseWrongLevel(disk: Disk, directory: string): void {
  const isNumber = (name: string): boolean => /^[1-9]\d*$/.test(name);
  const inside = disk.exists(directory) ? disk.readdir(directory).filter(isNumber) : [];
  const around = isNumber(path.basename(directory)) ? [path.dirname(directory)] : [];
  const found = [...inside.sort().map((name) => `${directory}/${name}`), ...around].filter((other) =>
    disk.exists(`${other}/${IDENTITY_FILE}`),
  );
  if (found.length === 0) return;
  throw new CordwoodError(
    'BAD_OPTION',
    `${directory} is not the data directory of a node, but ${found.join(' or ')} ` +
      'is: specify that directory, or an empty directory elsewhere',
  );
}

/** Whether a log is whole, and has neither an entry nor a term. */
function isPristine(disk: Disk, logDirectory: string, owner = ownerOfSegments(disk, logDirectory)): boolean {
  const log = owner === undefined ? null : recoverLog(disk, logDirectory, owner);
  return log?.damage === null && log.image.lastIndex === 0 && log.hardState.term === 0;
}

/** Refuses the directory of another node, or of another state machine. */
export function checkIdentity(
  identity: Identity,
  options: Pick<DataDirectoryOptions, 'nodeId' | 'machine'>,
  directory: string,
): void {
  if (identity.nodeId !== options.nodeId) {
    const message = `${directory} belongs to node ${identity.nodeId}, not to node ${options.nodeId}`;
    throw new CordwoodError('WRONG_NODE', message);
  }
  const { machine } = identity;
  if (machine === undefined || options.machine === undefined || machine === options.machine) return;
  // The machine would misread the commands in the log, and its first snapshot would replace them.
  const message = `${directory} holds the data of machine "${machine}", not of "${options.machine}"`;
  throw new CordwoodError(
    'INCOMPATIBLE_VERSION',
    machine === SERVER_MACHINE ? `${message}. ${ADD_TO_DEFAULT}` : message,
  );
}

/** Returns the error to report if a data directory could not be opened because of `error`. */
export function unusable(error: unknown, directory: string): unknown {
  const code = diskErrorCode(error);
  if (CordwoodError.is(error) || code === undefined) return error;
  if (!PATH_FAULTS.includes(code)) return diskError(error);
  const message = `the data directory ${directory} cannot be used: ${(error as Error).message}`;
  return new CordwoodError('BAD_OPTION', message, { cause: error });
}

/**
 * Removes the identity of a directory that was created for another cluster and never used, so that it can be created
 * again. Returns whether it did.
 *
 * The first start binds a directory to its list of members. If a name in that list is wrong, the nodes do not meet, and
 * without this function a start with a corrected list would fail, although the directory was never used.
 */
function forgetUnused(disk: Disk, directory: string, clusterId: string): boolean {
  const identity = readIdentity(disk, directory);
  if (identity.clusterId === clusterId || !isUnused(disk, directory, identity)) return false;
  removeParity(disk, `${directory}/${IDENTITY_FILE}`);
  disk.unlink(`${directory}/${IDENTITY_FILE}`);
  disk.syncDirectory(directory);
  return true;
}

/** Whether nothing depends on the directory: it has no entry and no vote, and no node knows it. */
function isUnused(disk: Disk, directory: string, identity: Identity): boolean {
  if (identity.joined === true || identity.origin !== undefined || hasJournal(disk, directory)) return false;
  const owner = ownerOf(identity);
  const votes = VoteFile.open(disk, directory, owner);
  if (typeof votes === 'string' || votes.state.hardState.term > 0 || votes.state.quarantine !== null)
    return false;
  if (disk.exists(`${directory}/${PEER_FILE}`)) return false;
  if (disk.readdir(`${directory}/${SNAPSHOT_DIRECTORY}`).length > 0) return false;
  return isPristine(disk, `${directory}/${LOG_DIRECTORY}`, owner);
}

/** The identity of a new directory whose node waits to be added to a running cluster. */
export type JoiningIdentity = JoinedCluster & Pick<Identity, 'clusterName' | 'nodeId' | 'incarnation'>;

/** Returns the identity in a directory; null if there is none. */
export function identityIn(directory: string): Identity | null {
  const disk = waitingDisk(directory);
  return disk.exists(`${directory}/${IDENTITY_FILE}`) ? readIdentity(disk, directory) : null;
}

/**
 * Turns an empty directory into that of a node which joins a running cluster. `choose` determines the identity. It may
 * take long; the directory is locked meanwhile. If it resolves to null, the directory stays empty.
 *
 * @throws CordwoodError as `DataDirectory.open`, and any error of `choose`
 */
export async function fillDirectory(
  where: string,
  machine: string,
  choose: () => Promise<JoiningIdentity | null>,
): Promise<void> {
  await withLock(where, async (directory, lock) => {
    const disk = new NodeDisk();
    // Check this first, so that the node does not get a number that it could not keep.
    refuseForeign(disk, directory);
    const chosen = await choose();
    if (chosen !== null) createDirectory(disk, directory, { ...chosen, machine }, chosen, chosen.incarnation);
    await lock.release();
  });
}
