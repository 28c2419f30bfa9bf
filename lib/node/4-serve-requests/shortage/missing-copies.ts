import { canWrite, isVoter, memberIds } from '../../../core/quorum.ts';
import type { NodeId } from '../../../core/types.ts';
import { namedNodes } from '../../../util/text.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { SpaceGuard } from '../../1-sensors/disk-space/space-guard.ts';

export interface MissingCopiesDeps extends Pick<
  CommonDeps,
  'core' | 'id' | 'laggards' | 'liveness' | 'reports'
> {
  readonly space: Pick<SpaceGuard, 'isFullAt'>;
}

/** The voters without which a leader cannot commit a write. */
export interface MissingCopies {
  readonly voters: readonly NodeId[];
  /** Those of them that refuse entries for lack of disk space. */
  readonly full: readonly NodeId[];
  readonly message: string;
}

/**
 * Returns null unless this leader knows that too few voters can store a write. It then refuses writes, because an entry that
 * commits after its caller has given up can cost a popped value.
 *
 * A silent or lagging voter is missing only together with a full disk or an announced stop. A full follower still answers heartbeats, and would
 * keep the leader in office. After a planned stop, the silent voter may have announced its own stop before this node restarted.
 * If voters have only crashed, the leader steps down within an election timeout.
 */
export function missingCopies(deps: MissingCopiesDeps): MissingCopies | null {
  const { core, id: own, laggards, liveness, reports, space } = deps;
  if (!reports.someLow && !reports.someStopping) return null;
  const { config } = core;
  const others = memberIds(config).filter((id) => id !== own && isVoter(config, id));
  const isStopping = (id: NodeId): boolean => reports.of(id)?.stopping === true;
  const full = others.filter((id) => space.isFullAt(id));
  const countsSilent = full.length > 0 || others.some(isStopping);
  const absent = others.filter(
    (id) => !full.includes(id) && (isStopping(id) || (countsSilent && !liveness.isLive(id))),
  );
  const isFullOrAbsent = (id: NodeId): boolean => full.includes(id) || absent.includes(id);
  const late = others.filter((id) => countsSilent && !isFullOrAbsent(id) && laggards.isLate(id));
  const voters = others.filter((id) => isFullOrAbsent(id) || late.includes(id));
  if (canWrite(config, (id) => !voters.includes(id))) return null;
  const message =
    'the leader refuses writes until enough voters can store them' +
    (absent.length === 0 ? '' : `; start or reconnect ${namedNodes(absent)}`) +
    (late.length === 0 ? '' : `; wait until ${namedNodes(late)} can catch up`) +
    (full.length === 0 ? '' : `; the disk is nearly full on ${namedNodes(full)}`);
  return { voters, full, message };
}
