import type { Pager } from '../../../bytes/paging/pager.ts';
import type { RaftCore } from '../../../core/raft-core.ts';
import { type DoubtfulRefusals, LOG_RELEASE_VARIABLE } from '../../../machine/sessions/doubtful-refusals.ts';
import type { NodeHold } from './node-hold.ts';

/** Returns the holds of the core and the state. Those belong to lower layers, so they cannot register their own. */
export function stateHolds(
  core: Pick<RaftCore, 'installing'>,
  {
    pager,
    doubts,
  }: { pager: Pick<Pager, 'failure' | 'isBehind' | 'lost'>; doubts: Pick<DoubtfulRefusals, 'isAnyStored'> },
): NodeHold[] {
  return [
    {
      name: 'installation',
      why: () => 'a snapshot is replacing the state; the hold ends when the snapshot has been loaded',
      applyLimit: () => (core.installing ? 0 : Infinity),
      stopsReads: () => core.installing,
      stopsSnapshots: () => core.installing,
    },
    {
      name: 'half a command',
      why: () =>
        'a command was interrupted by an unreadable page; the hold ends when a snapshot has replaced the state',
      applyLimit: () => (pager.lost !== null ? 0 : Infinity),
      stopsReads: () => pager.lost !== null,
      stopsSnapshots: () => pager.failure !== null,
    },
    {
      name: 'doubtful refusals',
      why: () =>
        'the log has refusals whose length depends on the version that ran it; the hold ends when the log has been ' +
        `replayed, or after a restart with the environment variable ${LOG_RELEASE_VARIABLE} set to that version`,
      stopsSnapshots: () => doubts.isAnyStored,
      stopsLastSnapshot: () => doubts.isAnyStored,
    },
    {
      name: 'page writes',
      why: () =>
        'the page cache is full of modified pages; the hold ends when they have been written to disk',
      applyLimit: () => (pager.isBehind ? 0 : Infinity),
    },
  ];
}
