/** The built-in data types as parts for `combine`. */
export { combine, type CombineOptions } from './machine/combined/combine.ts';
export { CounterPart } from './data/counters/state/counter-part.ts';
export { type LockHolders, LockPart } from './data/locks/state/lock-part.ts';
export { MapPart, type MapPartOptions } from './data/maps/state/map-part.ts';
export { QueuePart } from './data/queues/state/queue-part.ts';
export type { StackLimits } from './data/stacks/state/stack-limits.ts';
export { StackMachine } from './data/stacks/state/stack-machine.ts';
export { TransactionPart } from './data/transactions/state/transaction-part.ts';
