import fs from 'node:fs';
import path from 'node:path';
import { CordwoodError } from '../../../protocol/errors.ts';
import { toStderr } from '../../command-line/numbers.ts';
import { lockDirectory } from '../../log/directory-lock/directory-lock.ts';
import { makeDirectory, NodeDisk } from '../../log/disk/node-disk.ts';
import { RESTORING } from '../../log/directory-layout.ts';
import { type SlotLock, SystemVolumeFiles } from '../../node/optional/replicas/volume-files.ts';

/** Returns the `dataDir` of replicas in which this directory is a slot; null if it is none. */
export function volumeAround(directory: string): string | null {
  const parent = path.dirname(directory);
  return /^\d+$/.test(path.basename(directory)) && fs.existsSync(path.join(parent, 'places')) ? parent : null;
}

/**
 * Makes `places` slots of the volume, and moves those of any other cluster aside: a replica runs whichever
 * slot it finds. `write` writes each slot to a draft directory, and the old slots stay unchanged until all
 * drafts are complete.
 *
 * @throws CordwoodError `DIRECTORY_LOCKED` while a replica runs on one of the old slots
 */
export async function replaceSlots(
  dataDir: string,
  clusterId: string,
  places: readonly { readonly directory: string }[],
  write: (draftOf: (directory: string) => string) => Promise<void>,
): Promise<void> {
  const files = new SystemVolumeFiles(dataDir);
  const drafts = path.join(files.path, RESTORING);
  const draftOf = (directory: string): string => path.join(drafts, path.basename(directory));
  // Checks for running replicas first, so that the command does not fail only after an hour of downloading.
  await withOldSlots(files, clusterId, () => undefined);
  await whileRestoring(files.path, async () => {
    for (const { directory } of places) fs.rmSync(draftOf(directory), { recursive: true, force: true });
    await write(draftOf);
    await withOldSlots(files, clusterId, (slots) => {
      moveAside(files, slots);
      for (const { directory } of places) fs.renameSync(draftOf(directory), directory);
      new NodeDisk().syncDirectory(files.path);
    });
  });
}

/** Keeps replicas with `waitForRestore` from starting until `write` has completed all their slots. */
export async function whileRestoring(dataDir: string, write: () => Promise<void>): Promise<void> {
  const drafts = path.resolve(dataDir, RESTORING);
  makeDirectory(drafts);
  const lock = await lockDirectory(drafts);
  try {
    await write();
  } finally {
    await lock.release();
    fs.rmSync(drafts, { recursive: true, force: true });
  }
}

/** Like `replaceSlots`, for directories that are written in their final places, which may be mounted. */
export async function addSlots(
  dataDir: string,
  clusterId: string,
  write: () => Promise<void>,
): Promise<void> {
  const files = new SystemVolumeFiles(dataDir);
  // Empty slots are left alone: a replica that waits in one will find the new slots.
  const hasData = (slot: number): boolean => files.contentOf(slot) !== null;
  await withOldSlots(files, clusterId, () => undefined, hasData);
  await write();
  await withOldSlots(files, clusterId, (slots) => moveAside(files, slots), hasData);
}

/** Calls `use` while no replica can start in a slot that is not of this cluster. */
async function withOldSlots(
  files: SystemVolumeFiles,
  clusterId: string,
  use: (slots: readonly number[]) => void,
  counts: (slot: number) => boolean = () => true,
): Promise<void> {
  const slots = (await files.slots()).filter(counts).filter((slot) => {
    const content = files.contentOf(slot);
    return CordwoodError.is(content) || content?.clusterId !== clusterId;
  });
  const locks: SlotLock[] = [];
  try {
    for (const slot of slots) {
      locks.push(await files.lock(slot));
      // A node with a fixed id locks only its directory.
      if (fs.existsSync(files.directoryOf(slot)))
        await (await lockDirectory(files.directoryOf(slot))).release();
    }
    use(slots);
  } catch (cause) {
    if (!CordwoodError.is(cause) || cause.code !== 'DIRECTORY_LOCKED') throw cause;
    throw new CordwoodError(
      cause.code,
      `replicas of the old cluster are still running in ${files.path}: ` +
        `stop them all, and run the command again (${cause.message})`,
      { cause },
    );
  } finally {
    for (const lock of locks) await lock.release();
  }
}

function moveAside(files: SystemVolumeFiles, slots: readonly number[]): void {
  const aside = path.join(files.path, `before-restore-${new Date().toISOString().replaceAll(/[:.]/g, '-')}`);
  const names = slots.flatMap((slot) => [String(slot), path.join('places', String(slot), 'note')]);
  for (const name of names.filter((each) => fs.existsSync(path.join(files.path, each)))) {
    makeDirectory(path.dirname(path.join(aside, name)));
    fs.renameSync(path.join(files.path, name), path.join(aside, name));
  }
  if (!fs.existsSync(aside)) return;
  for (const folder of [aside, files.path]) new NodeDisk().syncDirectory(folder);
  toStderr(
    `the old cluster's replica directories (slots) were moved to ${aside}. They may contain ` +
      'newer data than the backup, so check the new cluster before you delete them',
  );
}
