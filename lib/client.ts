/**
 * `cordwood/client`: the client with all built-in data types, and no node.
 *
 * @module cordwood/client
 */
export * from './client/core-exports.ts';
export { Client } from './built-in/client.ts';
export { Cache, type CacheOptions } from './data/web/cache.ts';
export { type Allowance, RateLimiter, type RateLimit } from './data/web/rate-limiter.ts';
export { type SubscribeOptions, type Subscription, Topic, type TopicOptions } from './data/web/topic.ts';
export { Stack } from './data/stacks/client/stack.ts';
export type { StackHandlerContext, StackWorkOptions } from './data/stacks/client/worker/work-options.ts';
export type { StackRangeOptions } from './data/stacks/client/read-range.ts';
export type { StackBound, StackPushOptions } from './data/stacks/client/stack-bound.ts';
export type { StackClient, StackInfo } from './data/stacks/client/stack-client.ts';
export type {
  LockCondition,
  MapChange,
  MapCondition,
  MapEntry,
  MapEvent,
  MapInfo,
  MapPage,
  MapTransaction,
} from './data/maps/client/map-codec.ts';
export {
  type DeleteOptions,
  type MapListOptions,
  type PutOptions,
  ReplicatedMap,
} from './data/maps/client/replicated-map.ts';
export type { KeepOptions, KeptEntry } from './data/maps/client/kept-entry.ts';
export { Merged, MergedCounter, type MergedInfo, MergedMap, MergedSet } from './data/crdts/client/merged.ts';
export type { WatchOptions } from './data/maps/client/watch-map.ts';
export {
  type AddOptions,
  Counter,
  type CounterInfo,
  type ExpiringCount,
} from './data/counters/client/counter.ts';
export type { LockHolder, LockInfo, LockState, LockWaiter } from './data/locks/client/lock-codec.ts';
export { Election } from './data/locks/client/election.ts';
export { HeldLock } from './data/locks/client/held-lock.ts';
export { type AcquireOptions, Lock } from './data/locks/client/lock.ts';
export type * from './data/queues/client/job-types.ts';
export type { Recurrence } from './data/queues/recurrence/recurrence.ts';
export { JobQueue } from './data/queues/client/job-queue.ts';
export type { Job } from './data/queues/client/job.ts';
export { UnrecoverableError } from './data/queues/client/failure.ts';
export type { OnFailed } from './data/queues/client/worker/failed-jobs.ts';
export type { BatchWorkOptions, WorkOptions } from './data/queues/client/work.ts';
export type { CronJob, CronOptions, CronWork } from './data/queues/client/cron-job.ts';
export { Workflow } from './extensions/workflows/client/workflow.ts';
export type { WorkflowInTransaction } from './extensions/workflows/client/workflow-in-transaction.ts';
export type * from './extensions/workflows/types.ts';
export { RetryAfterError, StepError } from './extensions/workflows/errors.ts';
export type { WorkflowCode, WorkflowRun } from './built-in/workflow-run.ts';
export type { Transaction } from './built-in/transaction.ts';
export type { TransactionOptions } from './data/transactions/client/transaction-runner.ts';
export type { Attempt } from './data/transactions/client/attempt.ts';
export type {
  ChangeConditions,
  MapInTransaction,
  TransactionListOptions,
  TransactionPutOptions,
} from './data/maps/client/map-in-transaction.ts';
export type { CounterInTransaction } from './data/counters/client/counter-in-transaction.ts';
export type { StackInTransaction } from './data/stacks/client/stack-in-transaction.ts';
export type { QueueInTransaction } from './data/queues/client/queue-in-transaction.ts';
