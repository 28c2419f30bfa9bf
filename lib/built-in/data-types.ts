import { bullmq } from '../extensions/bullmq/index.ts';
import { counters } from '../data/counters/index.ts';
import { crdts } from '../data/crdts/index.ts';
import { locks } from '../data/locks/index.ts';
import { maps } from '../data/maps/index.ts';
import { namespaces } from '../data/namespaces/index.ts';
import { queues } from '../data/queues/index.ts';
import { stacks } from '../data/stacks/index.ts';
import { transactions } from '../data/transactions/index.ts';
import { workflows } from '../extensions/workflows/index.ts';
import { completed, type DataType } from '../operations/data-type.ts';
import { CALLER_SIDES } from './tables.ts';

/** The whole descriptors of `CALLER_SIDES`, in the order of that list. Only nodes and servers need them. */
export const BUILT_IN: readonly DataType[] = completed(CALLER_SIDES, [
  bullmq,
  counters,
  crdts,
  locks,
  maps,
  namespaces,
  queues,
  stacks,
  transactions,
  workflows,
]);
