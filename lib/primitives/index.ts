/**
 * Building blocks for distributed programs: each has a part for `combine`, and a typed handle. A Cordwood server
 * contains all of them.
 */
export { MapPart, type MapPartOptions } from '../data/maps/state/map-part.ts';
export type {
  LockCondition,
  MapChange,
  MapCondition,
  MapEntry,
  MapEvent,
  MapInfo,
  MapPage,
  MapTransaction,
} from '../data/maps/client/map-codec.ts';
export { TransactionPart } from '../data/transactions/state/transaction-part.ts';
export { BullPart } from '../data/bullmq/state/bull-part.ts';
export { CounterPart } from '../data/counters/state/counter-part.ts';
export type { AddOptions, CounterInfo, ExpiringCount } from '../data/counters/client/counter.ts';
export { Counter } from '../data/counters/client/counter.ts';
export { type LockHolders, LockPart } from '../data/locks/state/lock-part.ts';
export type { LockHolder, LockInfo, LockState, LockWaiter } from '../data/locks/client/lock-codec.ts';
export { Election } from '../data/locks/client/election.ts';
export { HeldLock } from '../data/locks/client/held-lock.ts';
export { type AcquireOptions, Lock } from '../data/locks/client/lock.ts';
export { ReplicatedMap } from '../data/maps/client/replicated-map.ts';
export type { DeleteOptions, MapListOptions, PutOptions } from '../data/maps/client/replicated-map.ts';
export type { KeepOptions, KeptEntry } from '../data/maps/client/kept-entry.ts';
export type { WatchOptions } from '../data/maps/client/watch-map.ts';
export { QueuePart } from '../data/queues/state/queue-part.ts';
export type {
  FailedJob,
  GroupInfo,
  GroupLimits,
  JobInfo,
  JobOptions,
  JobState,
  PushOptions,
  QueueInfo,
  QueueSettings,
  FailOptions,
  JobsOptions,
  QueueStats,
  QueueStatus,
  ScheduleOptions,
  ScheduleStats,
  DelayedJobFilter,
  FailureReason,
  FailureSummary,
  JobAttempt,
  JobDetails,
  JobFilter,
  JobQuery,
  ResultOptions,
  Schedule,
  TakeJobOptions,
} from '../data/queues/client/job-types.ts';
export type { Recurrence } from '../data/queues/recurrence/recurrence.ts';
export { JobQueue } from '../data/queues/client/job-queue.ts';
export type { Job } from '../data/queues/client/job.ts';
export { UnrecoverableError } from '../data/queues/client/failure.ts';
export type { OnFailed } from '../data/queues/client/worker/failed-jobs.ts';
export type { BatchWorkOptions, WorkOptions } from '../data/queues/client/work.ts';
export type { CallOptions, CommandOptions, QueryOptions, ReadLevelName } from '../client/options.ts';
export {
  combine,
  type CombineOptions,
  type MachinePart,
  type Siblings,
} from '../machine/combined/combine.ts';
export type { TypedCalls, TypedMachine } from '../machine/defined/machine-types.ts';
export type {
  ApplyMeta,
  Calendar,
  NamedCall,
  ChangeMeta,
  DryRun,
  SnapshotChunks,
  SnapshotView,
  StateMachine,
  Stock,
  TickMeta,
} from '../machine/state-machine.ts';
export { ReadLevel } from '../../protocol/constants.ts';
export { ByteWriter } from '../../protocol/byte-writer.ts';
