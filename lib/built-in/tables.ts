import type { Operation, Table } from '../../protocol/operations/operation.ts';
import { callerSide as bullmq } from '../extensions/bullmq/caller-side.ts';
import { callerSide as counters } from '../data/counters/caller-side.ts';
import { callerSide as crdts } from '../data/crdts/caller-side.ts';
import { callerSide as locks } from '../data/locks/caller-side.ts';
import { callerSide as maps } from '../data/maps/caller-side.ts';
import { callerSide as namespaces } from '../data/namespaces/caller-side.ts';
import { callerSide as queues } from '../data/queues/caller-side.ts';
import { callerSide as stacks } from '../data/stacks/caller-side.ts';
import { callerSide as transactions } from '../data/transactions/caller-side.ts';
import { callerSide as workflows } from '../extensions/workflows/caller-side.ts';
import { type CallerSide, operationsOf } from '../operations/data-type.ts';

/**
 * The data types of this package. Add new ones at the end, and never reorder them: this is the order of the help, but
 * also that of the sections in a snapshot and of the parts' timers, in which all replicas must agree.
 */
export const CALLER_SIDES: readonly CallerSide[] = [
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

/** The tables of the built-in data types, in the order in which the help lists them. */
export const TABLES: readonly Table[] = CALLER_SIDES.flatMap(({ table }) => table ?? []);

export const OPERATIONS: readonly Operation[] = operationsOf(CALLER_SIDES);
