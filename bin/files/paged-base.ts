import { PART_BYTES } from '../../lib/backup/images.ts';
import type { RestorePoint } from '../../lib/backup/restore-point.ts';
import { builtInMachine } from '../../lib/built-in/machine.ts';
import type { SnapshotMeta } from '../../lib/core/types.ts';
import type { SnapshotFiles } from '../../lib/log/snapshots/snapshot-files.ts';
import { PageThread } from '../../lib/log/thread/page-thread.ts';
import { MANY_FILES_LEVEL } from '../../lib/machine/engine-levels.ts';
import { CLUSTER_FEATURES, covers, engineLevelIn, supportedFeatures } from '../../lib/machine/features.ts';
import { ReplicatedState } from '../../lib/machine/sessions/replicated-state.ts';

/** A node loads less than this in a moment, and may never need page files for it. */
const MIN_BYTES = 64 << 20;
/** A base is in order, so hardly any page is needed twice. */
const CACHE_BYTES = 32 << 20;
const PAGE_WAIT_MS = 60_000;

/** Whether the base is large, and of exactly the machine that this command has. */
export function isWorthPaging({ base, gaps }: RestorePoint, minBytes: number = MIN_BYTES): boolean {
  const { machine: name, hasAnswers, meta } = base.about;
  const { features = [] } = meta.config;
  if (
    base.parts * PART_BYTES < minBytes ||
    gaps > 0 ||
    hasAnswers !== false ||
    engineLevelIn(features) < MANY_FILES_LEVEL
  )
    return false;
  const machine = builtInMachine();
  const known = [...supportedFeatures(machine), ...CLUSTER_FEATURES];
  return (
    name === machine.name &&
    features.every((feature) => covers(known, feature)) &&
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
    const checkpoint = state.pager.checkpoint(async (file, from) => files.syncPages(file, from));
    const view = state.snapshotByReference(checkpoint);
    const handle = files.create(meta);
    for (const chunk of view.chunks()) {
      files.write(handle, chunk);
      await state.pager.caughtUp();
    }
    files.commit(handle, undefined, await checkpoint.finish());
  } finally {
    await pages.close();
  }
}
