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
import type { DataType } from '../operations/data-type.ts';

/**
 * The data types of this package. Add new ones at the end, and never reorder them: this is the order of the help, but
 * also that of the sections in a snapshot and of the parts' timers, in which all replicas must agree.
 */
export const BUILT_IN: readonly DataType[] = [
  stacks,
  maps,
  locks,
  counters,
  queues,
  bullmq,
  crdts,
  transactions,
  namespaces,
  workflows,
];
