import type { BadPage } from '../../../../bytes/paging/bad-pages.ts';
import type { NodeId } from '../../../../core/types.ts';
import { LAST_COPY_LEVEL } from '../../../../machine/engine-levels.ts';
import type { CommonDeps } from '../../../1-sensors/common-deps.ts';
import type { PageFetch } from '../pages/page-fetch.ts';
import type { RepairNotices } from './repair-notices.ts';
import type { Snapshots } from '../../../3-apply-writes/snapshots/snapshots.ts';

export interface DamagedTransfersDeps extends Pick<CommonDeps, 'connected' | 'core' | 'log' | 'state'> {
  readonly snapshots: Pick<Snapshots, 'stuckFiles'>;
}

/**
 * Returns the damaged files that may be sent to a peer as they are, because their only bad pages are pages
 * that no node has supplied. A peer that `hasState` would lose its own copies, so it must have reported that
 * it lacks those pages too. A peer that is blocked before this node's snapshot can never report that, and
 * saves its state instead (`LastCopy`).
 */
export function filesToSendDamaged(
  deps: DamagedTransfersDeps,
  { fetch, notices }: { readonly fetch: PageFetch; readonly notices: RepairNotices },
  peer: NodeId,
  hasState: boolean,
): number[] {
  const { connected, core, log, state } = deps;
  const pages = [...state.pager.bad.all()];
  const isBehind = (id: NodeId): boolean =>
    (notices.indexOf(id) || Infinity) <= (log.snapshots.latest?.meta.index ?? 0);
  const saves = isBehind(peer) && state.engineLevel >= LAST_COPY_LEVEL;
  const witnesses = saves
    ? core.config.members.map(({ id }) => id).filter((id) => connected.has(id) && !isBehind(id))
    : [peer];
  const mayReplace = (page: BadPage): boolean =>
    !hasState || fetch.isHidden(page) || fetch.isLackedBy(page, witnesses);
  const { bad, files } = state.pager;
  // The peer has not been asked for the pages that are not listed.
  if (!fetch.isDone || !pages.every(mayReplace) || (bad.isFull && hasState && !saves)) return [];
  // Files that this node has been unable to replace are included, so that a member with a larger disk can
  // join.
  const stuck = hasState ? [] : deps.snapshots.stuckFiles;
  return [
    ...(bad.isPartial ? files!.byNumber.keys() : new Set(pages.map(({ file }) => file.number))),
    ...stuck,
  ];
}
