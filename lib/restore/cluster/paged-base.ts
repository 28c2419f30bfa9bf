import { PART_BYTES } from '../../backup/images.ts';
import type { RestorePoint } from '../../backup/restore-point.ts';
import { builtInMachine } from '../../built-in/machine.ts';
import type { SnapshotMeta } from '../../core/types.ts';
import type { SnapshotFiles } from '../../log/snapshots/snapshot-files.ts';
import { PageThread } from '../../log/thread/page-thread.ts';
import { MANY_FILES_LEVEL } from '../../machine/engine-levels.ts';
import { covers, engineLevelIn } from '../../machine/features.ts';
import { ReplicatedState } from '../../machine/sessions/replicated-state.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { knownFeatures } from '../replay/past-machine.ts';
import { PAGE_WAIT_MS } from '../replay/past-state.ts';

/** A node loads less than this in a moment, and may never need page files for it. */
const MIN_BYTES = 64 << 20;
/** A base is written in key order, so hardly any page is needed twice, and a small cache suffices. */
const CACHE_BYTES = 32 << 20;
/**
 * Above this much data that cannot be paged (a million stacks, for example), the command would need as much
 * memory as a node.
 */
const MAX_UNPAGED_BYTES = 128 << 20;

/**
 * Whether the base is large, needs little unpaged memory, and was written by exactly this command's built-in
 * machine.
 */
export function isWorthPaging({ base, gaps }: RestorePoint, minBytes: number = MIN_BYTES): boolean {
  const { machine: name, hasAnswers, memoryBytes = Infinity, meta } = base.about;
  const { features = [] } = meta.config;
  if (
    base.parts * PART_BYTES < minBytes ||
    gaps > 0 ||
    hasAnswers !== false ||
    engineLevelIn(features) < MANY_FILES_LEVEL
  )
    return false;
  if (memoryBytes > MAX_UNPAGED_BYTES) return false;
  const machine = builtInMachine();
  return (
    name === machine.name &&
    features.every((feature) => covers(knownFeatures(machine), feature)) &&
    machine.features!.every((feature) => covers(features, feature))
  );
}

/**
 * Writes a base as a node would have saved it: page files, and a small snapshot that names them. As one snapshot, all data
 * would be written twice and read three times before the node's first answer, and take twice the disk.
 */
export async function writePagedBase(
  files: SnapshotFiles,
  directory: string,
  meta: SnapshotMeta,
  content: AsyncIterable<Uint8Array>,
): Promise<void> {
  const state = new ReplicatedState(builtInMachine());
  const pages = new PageThread(directory, PAGE_WAIT_MS);
  try {
    state.startPaging(pages, CACHE_BYTES);
    await pages.open();
    await state.restore(content);
    const checkpoint = state.pager.checkpoint(async (...args) => files.syncPages(...args));
    const view = state.snapshotByReference(checkpoint);
    const handle = files.create(meta);
    for (const chunk of view.chunks()) {
      files.write(handle, chunk);
      await state.pager.caughtUp();
    }
    files.commit(handle, undefined, await checkpoint.finish());
  } catch (cause) {
    // The pager's advice is meant for a node.
    if (!CordwoodError.is(cause) || cause.code !== 'DISK_FULL') throw cause;
    throw new CordwoodError(
      'DISK_FULL',
      `the disk that contains ${directory} is full: free disk space, and run the command again`,
      { cause },
    );
  } finally {
    await pages.close();
  }
}
