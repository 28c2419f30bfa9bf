/**
 * CRDT data: counters, sets and maps that need no quorum. Pure, like `lib/core`: no I/O, no clock and no randomness.
 *
 * `lib/data/crdts/service` keeps it on disk and exchanges it with the other nodes.
 */
export { Census } from './census.ts';
export { droppedBy, encodeDrop } from './decisions.ts';
export type { CrdtView } from './merge-state.ts';
export { CrdtData, type CrdtOptions } from './crdt-data.ts';
export { hasSeenNothing } from './sync-request.ts';
export { replicaId } from './replicas.ts';
