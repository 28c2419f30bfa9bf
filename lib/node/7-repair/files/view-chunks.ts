import { CordwoodError } from '../../../../protocol/errors.ts';
import { type BadPage, UnreadablePage } from '../../../bytes/paging/bad-pages.ts';
import type { PageRange } from '../../../bytes/paging/page-device.ts';
import type { PageFile } from '../../../bytes/paging/page-files.ts';
import type { Pager } from '../../../bytes/paging/pager.ts';
import { ViewReader } from '../../../bytes/paging/view-reader.ts';
import type { SnapshotView } from '../../../machine/state-machine.ts';
import { pause, yieldToIo } from '../../../util/runtime.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import { borrowChunks, pendingRead } from '../../../machine/shared/snapshot-chunks.ts';
import { arrivesSoon } from '../../3-apply-writes/snapshots/snapshot-content.ts';

/** In election timeouts: how long a reader waits for one page. A repair gives up on members that are down after ten. */
const PATIENCE = 15;
/** How long a rewind may take to restore the state, whose bad pages are unknown until then. */
const REWIND = 2;

export type ViewChunksDeps = Pick<CommonDeps, 'state' | 'options'>;

/**
 * Yields the chunks of a view for a backup, and gives the node a turn after each. The node never waits for the disk because
 * of it. What no node can read is left as a gap, and named in `lost`. `check` is called before the view is read any further.
 * `isBehind`: no peer can repair a page of so old a state, so what this node cannot read is a gap.
 */
export async function* viewChunks(
  { options, state: { pager } }: ViewChunksDeps,
  view: SnapshotView,
  check: () => void,
  lost: string[] = [],
  isBehind = false,
): AsyncGenerator<Uint8Array, void, undefined> {
  const { electionTimeoutMs, heartbeatMs, logger, runtime } = options;
  const reader = readerFor(pager, isBehind);
  let chunks: Iterator<Uint8Array> | undefined;
  let waiting = { address: 0, sinceMs: 0 };
  let hasLookedAround = false;
  try {
    for (;;) {
      check();
      let step: IteratorResult<Uint8Array>;
      pager.reader = reader;
      try {
        step = (chunks ??= borrowChunks(view)[Symbol.iterator]()).next();
      } finally {
        pager.reader = null;
      }
      const fetched = reader?.fetch() ?? null;
      for (const text of reader?.lost.splice(0) ?? []) {
        logger.warn({}, `The backup omits unreadable data. ${text}`);
        lost.push(text);
      }
      if (step.done === true) return;
      if (step.value.length > 0) yield step.value;
      const pending = pendingRead(step.value);
      if (pending !== undefined) while (!(await arrivesSoon(pending, runtime))) check();
      const obstacle = reader?.obstacle ?? null;
      if (obstacle === null) await (fetched ?? pending ?? yieldToIo(runtime));
      else {
        const { address, file, isCorrupt, pool } = obstacle.page;
        if (
          !hasLookedAround &&
          !isCorrupt &&
          waiting.address !== address &&
          pager.files!.device.absenceOf(lastByteOf(file)) !== null
        ) {
          hasLookedAround = true;
          await findShortFiles(pager);
        }
        // More is lost than can be listed, and each further page would have a wait of its own.
        const [oldest] = pager.bad.all();
        if (pager.bad.isFull && oldest!.missing?.isLost === true) reader!.givesUp = 'unreadable';
        if (waiting.address !== address) waiting = { address, sinceMs: runtime.now() };
        // Nobody repairs a state that has been replaced. It is only worth waiting to hear that the page is lost.
        const isAbandoned =
          isCorrupt && pool.isRetired && !pager.bad.isSearching && !successorOf(pager, obstacle.page);
        if (runtime.now() - waiting.sinceMs > (isAbandoned ? REWIND : PATIENCE) * electionTimeoutMs)
          giveUp(reader!, obstacle.page);
        await pause(runtime, heartbeatMs);
        reader!.obstacle = null;
      }
    }
  } catch (cause) {
    if (!(cause instanceof UnreadablePage)) throw cause;
    throw new CordwoodError('BUSY', `${cause.message} Retry the backup, or use another node.`, { cause });
  } finally {
    chunks?.return?.();
  }
}

/** Returns null if the state has no page files. */
function readerFor(pager: Pager, isBehind: boolean): ViewReader | null {
  if (pager.files === null) return null;
  const reader = new ViewReader(pager.files);
  if (isBehind) reader.givesUp = 'corrupt';
  reader.current = (page) => successorOf(pager, page) ?? page;
  return reader;
}

/** Ends the wait for a page. A reader that already leaves gaps for corrupt pages now leaves them for unreadable ones too. */
function giveUp(reader: ViewReader, page: BadPage): void {
  if (reader.givesUp !== 'corrupt') throw new UnreadablePage(reader.current(page));
  reader.givesUp = 'unreadable';
}

/** A repair may begin with a rewind, which replaces the state of the view. Returns the same record as a bad page of the new one. */
function successorOf({ bad }: Pager, { address, file, pool }: BadPage): BadPage | undefined {
  // An address without a file may be another slab's now.
  const page = pool.isRetired && file.number !== 0 ? bad.at(address) : undefined;
  return page?.file === file ? page : undefined;
}

/**
 * Checks all page files for truncation at once. A missing file counts as lost only after ten election
 * timeouts, and those waits should overlap.
 */
async function findShortFiles(pager: Pager): Promise<void> {
  const { byNumber, device } = pager.files!;
  const files = [...byNumber.values()].filter(
    ({ isDamaged, writtenBytes }) => !isDamaged && writtenBytes > 0,
  );
  const found = await device.readLater(files.map(lastByteOf));
  for (const [i, file] of files.entries()) if (found[i]!.length === 0) pager.bad.check(file);
  pager.onWork();
}

function lastByteOf({ number, writtenBytes }: PageFile): PageRange {
  return { file: number, position: writtenBytes - 1, length: 1 };
}
