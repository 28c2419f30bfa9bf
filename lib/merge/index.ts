/**
 * Merged data: counters, sets and maps that need no quorum. Pure, like `lib/core`: no I/O, no clock and no randomness.
 *
 * `lib/node/merged` keeps it on disk and exchanges it with the other nodes.
 */
export { Census } from './census.ts';
export { encodeDrop, encodeRetire, encodeSettle } from './decisions.ts';
export {
  MergedData,
  type MergedOptions,
  type MergedView,
  type Received,
  type Relation,
} from './merged-data.ts';
export { nodeOfReplica, replicaId } from './replicas.ts';
