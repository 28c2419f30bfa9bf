import type { NodeId } from '../../core/types.ts';
import type { CommonDeps } from '../1-sensors/common-deps.ts';
import type { LinkChecks } from '../3-apply-writes/links/link-checks.ts';

export interface StepDownDeps extends Pick<CommonDeps, 'core' | 'loop'> {
  readonly links: Pick<LinkChecks, 'announceResignation'>;
}

/**
 * Gives up leadership without a transfer, and tells `peers`, which would otherwise refuse pre-votes for an election timeout.
 * Returns a function that repeats the announcement, unless a new term has begun.
 */
export function stepDown(
  { core, links, loop }: StepDownDeps,
  peers: readonly NodeId[],
  sitOutMs = 0,
): () => void {
  const { term } = core;
  const announce = (): void => {
    if (core.term === term && !loop.stopped) links.announceResignation(peers);
  };
  loop.wake();
  core.stepDown(sitOutMs);
  announce();
  return announce;
}
