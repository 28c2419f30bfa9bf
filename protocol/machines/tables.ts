import { Counters } from './counters.ts';
import { Locks } from './locks.ts';
import { Maps } from './maps.ts';
import { Merged } from './merged.ts';
import { type Operation, type Table, tableOf } from './operation.ts';
import { Queues } from './queues.ts';
import { Stacks } from './stacks.ts';

/** The tables of all kinds of data, in the order in which the help lists them. */
export const TABLES: readonly Table[] = [Stacks, Maps, Locks, Counters, Queues, Merged].map(tableOf);

export const OPERATIONS: readonly Operation[] = TABLES.flatMap((table) => Object.values(table.operations));
