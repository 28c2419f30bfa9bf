import type { ServiceDeps } from '../node/4-serve-requests/services/node-service.ts';

const MAX_LAG_ENTRIES = 1000;

/** Without a leader no work can be done, and a replica that is behind shows work that is long done. Neither has findings about it. */
export function isReplicaCurrent({ core, state }: Pick<ServiceDeps, 'core' | 'state'>): boolean {
  return core.leader !== 0 && core.commitIndex - state.appliedIndex <= MAX_LAG_ENTRIES;
}
