import { Readable } from 'node:stream';
import type { BadPage } from '../../bytes/paging/bad-pages.ts';
import type { PageDevice } from '../../bytes/paging/page-device.ts';
import type { Place } from '../../bytes/paging/pool-content.ts';
import type { DirectoryReport } from '../../log/directory/inspect-directory.ts';
import { SavedStates } from '../../log/directory/saved-states.ts';
import { attempt } from '../../log/disk/disk-error.ts';
import type { Disk } from '../../log/disk/disk.ts';
import { DirectPageDevice } from '../../log/pages/direct-page-device.ts';
import { contentOfFile } from '../../log/snapshots/snapshot-file.ts';
import type { SnapshotReport } from '../../log/snapshots/snapshot-files.ts';
import { ReplicatedState } from '../../machine/sessions/replicated-state.ts';
import { describePlace, type Store, storesOf } from '../../node/7-repair/data/stores.ts';
import { ownPartsIn, withStandIns } from '../replay/past-machine.ts';

/**
 * The size limit for loading a snapshot without page files, which is held in memory. A larger one has gaps
 * only until a restored node takes its own first snapshot.
 */
const MAX_LOADED_BYTES = 64 << 20;

const UNNAMED =
  'data that an earlier repair or restore omitted (cordwood explain lists it when the node is running)';

/** What the snapshot of a stopped node lacks. */
export interface LostPages {
  /** In words for people. */
  readonly names: readonly string[];
  /**
   * Whether `names` covers all damaged records. The tables of a custom state machine can be read only with
   * its code.
   */
  readonly isComplete: boolean;
}

/**
 * Names the data in damaged records that parity does not correct, and in the gaps that a repair or a restore has left. No
 * checksum shows those. `index` chooses a snapshot other than the newest. Changes nothing.
 */
export async function lostPagesOf(disk: Disk, report: DirectoryReport, index?: number): Promise<LostPages> {
  const chosen = report.snapshots.find(
    ({ snapshot }) => snapshot !== null && (index === undefined || snapshot.meta.index === index),
  );
  if (chosen === undefined) return { names: [], isComplete: true };
  const { meta, pages = [], sizeBytes } = chosen.snapshot!;
  const own = ownPartsIn(meta.config.features ?? []);
  const state = new ReplicatedState(withStandIns(own));
  // The snapshot of another machine, or of a later version, cannot be loaded. That must not prevent a recovery.
  const names =
    pages.length > 0 || sizeBytes <= MAX_LOADED_BYTES
      ? await withSnapshot(state, disk, report.path, chosen, () => [...new Set(namesIn(state))]).catch(
          () => null,
        )
      : null;
  if (names !== null && own.length === 0) return { names, isComplete: !state.pager.bad.isFull };
  // The node records its gaps as damage to page file 0.
  const hasGaps = attempt(() => new SavedStates(disk, report.path).readDamaged())?.includes(0) === true;
  return { names: [...(names ?? []), ...(hasGaps ? [UNNAMED] : [])], isComplete: false };
}

/** Loads a stopped node's snapshot into `state`, finds its bad pages, and calls `use`. No file is changed. */
export async function withSnapshot<T>(
  state: ReplicatedState,
  disk: Disk,
  path: string,
  { file, snapshot, damagedPages }: SnapshotReport,
  use: () => T,
): Promise<T> {
  const { pages = [], sizeBytes } = snapshot!;
  const open = new Set<number>();
  state.startPaging(readOnlyDevice(disk, path, open), Infinity);
  const { bad } = state.pager;
  const files = state.pager.files!;
  files.pin(pages.map(({ number }) => number));
  try {
    await state.restoreWithPages(Readable.from(firstBytes(contentOfFile(disk, file), sizeBytes)), pages);
    for (const { number, slot } of pages)
      if (damagedPages.some((damaged) => damaged.slot === slot)) bad.check(files.byNumber.get(number)!);
    while (bad.step(files));
    return use();
  } finally {
    for (const fd of open) disk.close(fd);
  }
}

function* namesIn(state: ReplicatedState): Generator<string> {
  for (const found of placesIn(state))
    yield found === null
      ? 'responses that were stored to deduplicate retries'
      : describePlace(found.store, found.place);
}

/**
 * Yields the place of each bad page, except those below another bad page. Yields null for a pool that belongs
 * to no part.
 */
export function* placesIn({ machine, pager }: ReplicatedState): Generator<{
  readonly page: BadPage;
  readonly store: Store;
  readonly place: Place;
} | null> {
  const pages = [...pager.bad.all()];
  const stores = storesOf(machine);
  for (const pool of new Set(pages.map((page) => page.pool))) {
    const store = stores.find((each) => each.pool === pool);
    if (store === undefined) {
      yield null;
      continue;
    }
    const bySlab = new Map(pages.filter((page) => page.pool === pool).map((page) => [page.slab, page]));
    const places = new Map<number, Place>();
    Array.from(store.content.search(new Set(bySlab.keys()), (slab, place) => places.set(slab, place), false));
    for (const [slab, place] of places) yield { page: bySlab.get(slab)!, store, place };
  }
}

/** Yields the first `bytes` of a snapshot's content, which would otherwise continue with its page files. */
function* firstBytes(chunks: Iterable<Uint8Array>, bytes: number): Generator<Uint8Array> {
  for (const chunk of chunks) {
    yield Buffer.from(chunk.subarray(0, bytes));
    if ((bytes -= chunk.length) <= 0) return;
  }
}

/** Returns a device that cannot write. It adds its file descriptors to `open`, for the caller to close. */
function readOnlyDevice(disk: Disk, path: string, open: Set<number>): PageDevice {
  const reading: Partial<Disk> = {
    exists: disk.exists.bind(disk),
    readdir: disk.readdir.bind(disk),
    size: disk.size.bind(disk),
    read: disk.read.bind(disk),
    open(file) {
      const fd = disk.open(file, 'read');
      open.add(fd);
      return fd;
    },
    close(fd) {
      open.delete(fd);
      disk.close(fd);
    },
  };
  return new DirectPageDevice(
    reading as Disk,
    path,
    () => undefined,
    () => 0,
  );
}
