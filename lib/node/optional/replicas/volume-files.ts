import { randomUUID } from 'node:crypto';
import fs from 'node:fs/promises';
import path from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { lockDirectory } from '../../../log/directory-lock/directory-lock.ts';
import { claimAlone, claimedSinceMs } from '../../../log/directory-lock/lock-claim.ts';
import { identityIn, refuseForeign } from '../../../log/directory/data-directory.ts';
import type { Identity } from '../../../log/directory/identity.ts';
import { inheritedJournal, REMOVED_SUFFIX } from '../../../log/directory/journal-files.ts';
import { diskErrorCode, isDiskFull, readError } from '../../../log/disk/disk-error.ts';
import { makeDirectory, NodeDisk } from '../../../log/disk/node-disk.ts';
import { renameWhenUnshared } from '../../../log/disk/sharing.ts';
import { badOption } from '../../../util/check-options.ts';

const SET_ASIDE_NAME = /^\d+\.removed(-before-\d+)?$/;

export interface SlotLock {
  release(): Promise<void>;
}

/** The files in the `dataDir` of replicas, without their meaning, which `Volume` knows. The simulator has its own. */
export interface VolumeFiles {
  readonly path: string;
  directoryOf(slot: number): string;
  /** The slots that have a data directory, a note or a lock. */
  slots(): Promise<number[]>;
  /** The paths of the directories that `setAside` has moved. */
  setAsideDirectories(): Promise<string[]>;
  /** Returns whose data is in a slot: null if it has none, and an error if that cannot be read. */
  contentOf(slot: number): Identity | CordwoodError | null;
  /** Moves the data directory out of its slot. Resolves to where it is now. */
  setAside(slot: number): Promise<string>;
  /** @throws CordwoodError `DIRECTORY_LOCKED` */
  lock(slot: number): Promise<SlotLock>;
  /** Since when a running process has the slot, by the clock of the file system; null if none has it. */
  lockedSinceMs(slot: number): Promise<number | null>;
  readNote(slot: number): Promise<{ readonly text: string; readonly writtenMs: number } | null>;
  /** Replaces the note of a slot that this process has. The note counts as written no earlier than the lock. */
  writeNote(slot: number, text: string): Promise<void>;
  /** Resolves to the text that the first caller on this volume has proposed. */
  agreeOn(proposal: string): Promise<string>;
}

/**
 * ```
 * 1/ 2/ …            the data directories
 * 2.removed/         the last directory in slot 2 whose node the cluster has removed
 * restoring/         the directories that a restore is writing
 * before-restore-…/  the slots that a restore has found
 * places/0/          the lock of a process that is borrowing slots
 * places/2/          the lock of the process that has slot 2, and its note
 * places/list        if the settings have no list: the names proposed for a new cluster
 * ```
 */
export class SystemVolumeFiles implements VolumeFiles {
  readonly path: string;
  readonly #lockedSinceMs = new Map<number, number>();

  /** Creates `dataDir` if it is missing. */
  constructor(dataDir: string) {
    this.path = path.resolve(dataDir);
    makeDirectory(this.path);
    const single = identityIn(this.path);
    if (single === null) return;
    const advice = `move its files to ${this.directoryOf(single.nodeId)}`;
    throw badOption(
      'dataDir',
      `is the data directory of a single node, but replicas use one subdirectory each: ${advice}`,
    );
  }

  directoryOf(slot: number): string {
    return path.join(this.path, String(slot));
  }

  async slots(): Promise<number[]> {
    const names = [
      ...(await fs.readdir(this.path)),
      ...(await fs.readdir(this.#file()).catch(ifMissing([]))),
    ];
    return [...new Set(names)].filter((name) => /^[1-9]\d{0,6}$/.test(name)).map(Number);
  }

  async setAsideDirectories(): Promise<string[]> {
    const names = (await fs.readdir(this.path)).filter((name) => SET_ASIDE_NAME.test(name));
    return names.sort().map((name) => path.join(this.path, name));
  }

  contentOf(slot: number): Identity | CordwoodError | null {
    const directory = this.directoryOf(slot);
    try {
      const identity = identityIn(directory);
      if (identity === null) refuseForeign(new NodeDisk(), directory);
      return identity;
    } catch (error) {
      if (CordwoodError.is(error) && error.code !== 'LOG_DAMAGED') throw error;
      if (CordwoodError.is(error)) return error;
      if (diskErrorCode(error) === undefined) throw error;
      return readError(error, directory);
    }
  }

  /**
   * The data is kept until this happens in the same slot again, and permanently if no successor has merged its journal.
   */
  async setAside(slot: number): Promise<string> {
    const directory = this.directoryOf(slot);
    const aside = directory + REMOVED_SUFFIX;
    const { clusterId, nodeId } = identityIn(directory)!;
    if (inheritedJournal(new NodeDisk(), directory, clusterId) !== null)
      await renameWhenUnshared(aside, `${aside}-before-${nodeId}`);
    await fs.rm(aside, { recursive: true, force: true });
    await renameWhenUnshared(directory, aside);
    return aside;
  }

  /**
   * Locks a slot. The data directory's own lock is not enough, because it is released between finding an ID
   * and starting the node.
   */
  async lock(slot: number): Promise<SlotLock> {
    makeDirectory(this.#file(slot));
    const lock = await lockDirectory(this.#file(slot));
    this.#lockedSinceMs.set(slot, (await this.lockedSinceMs(slot).catch(() => null)) ?? 0);
    return lock;
  }

  lockedSinceMs(slot: number): Promise<number | null> {
    return claimedSinceMs(this.#file(slot)).catch(ifMissing(null));
  }

  async readNote(slot: number): Promise<{ text: string; writtenMs: number } | null> {
    const file = await fs.open(this.#file(slot, 'note')).catch(ifMissing(null));
    if (file === null) return null;
    try {
      return { text: await file.readFile('utf8'), writtenMs: (await file.stat()).mtimeMs };
    } finally {
      await file.close();
    }
  }

  async writeNote(slot: number, text: string): Promise<void> {
    const [note, draft] = [this.#file(slot, 'note'), this.#file(slot, 'note.new')];
    let written = draft;
    try {
      // A power failure must not leave an empty note: nothing else has the name of a renamed cluster.
      await fs.writeFile(draft, text, { flush: true });
    } catch (error) {
      // Replicas must be able to start on a full volume, or nobody could remove data. The old note has its block already.
      const old = isDiskFull(error) ? await fs.stat(note).catch(ifMissing(null)) : null;
      if (old === null) throw error;
      await fs.writeFile((written = note), text.padEnd(old.size), { flag: 'r+' });
    }
    const sinceMs = this.#lockedSinceMs.get(slot) ?? 0;
    // The clock may have been set back since the lock was taken, and a note that is older than its lock
    // counts as stale.
    if ((await fs.stat(written)).mtimeMs < sinceMs)
      await fs.utimes(written, sinceMs / 1000, sinceMs / 1000 + 1);
    if (written === draft) await renameWhenUnshared(draft, note);
  }

  async agreeOn(proposal: string): Promise<string> {
    const file = this.#file('list');
    const known = await fs.readFile(file, 'utf8').catch(ifMissing(null));
    if (known !== null) return known;
    makeDirectory(this.#file());
    const draft = `${file}.${randomUUID()}`;
    await fs.writeFile(draft, proposal, { flush: true });
    try {
      // Unlike a rename, this fails if another replica was first.
      await fs.link(draft, file);
    } catch (error) {
      if (diskErrorCode(error) !== 'EEXIST') await renameIfFirst(draft, file);
    } finally {
      await fs.rm(draft, { force: true });
    }
    return fs.readFile(file, 'utf8');
  }

  #file(...names: readonly (string | number)[]): string {
    return path.join(this.path, 'places', ...names.map(String));
  }
}

/** Does under a lock what a hard link does in one step: exFAT and many SMB shares have no such links. */
async function renameIfFirst(draft: string, file: string): Promise<void> {
  while (!new NodeDisk().exists(file)) {
    const claim = await claimAlone(path.dirname(file)).catch((error: unknown) => {
      if (CordwoodError.is(error) && error.code === 'DIRECTORY_LOCKED') return pause(20, null);
      throw error;
    });
    if (claim === null) continue;
    try {
      if (!new NodeDisk().exists(file)) await renameWhenUnshared(draft, file);
    } finally {
      await claim.withdraw();
    }
  }
}

/** Returns a handler that turns the error for a missing file into `value`. */
function ifMissing<Value>(value: Value): (error: unknown) => Value {
  return (error) => {
    if (diskErrorCode(error) === 'ENOENT') return value;
    throw error;
  };
}
