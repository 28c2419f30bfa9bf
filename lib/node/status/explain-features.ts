import type { RaftCore } from '../../core/raft-core.ts';
import type { NodeId } from '../../core/types.ts';
import type { PeerRegistry } from '../peers/peer-registry.ts';

export interface OlderMember {
  readonly topic: 'members';
  readonly code: 'OLDER_MEMBER';
  readonly severity: 'info';
  readonly message: string;
  readonly peer: NodeId;
}

/** Reports the members that prevent this node's new features from being activated. */
export function aboutFeatures(
  core: RaftCore,
  registry: Pick<PeerRegistry, 'factsOf'>,
  supported: readonly string[],
): OlderMember[] {
  return core.config.members.flatMap(({ id }): OlderMember[] => {
    const theirs = registry.factsOf(id)?.features;
    const missing = theirs === undefined ? [] : supported.filter((feature) => !theirs.includes(feature));
    if (missing.length === 0) return [];
    const message = `node ${id} runs an older version, so ${missing.join(', ')} cannot be used yet`;
    return [{ topic: 'members', code: 'OLDER_MEMBER', severity: 'info', message, peer: id }];
  });
}
