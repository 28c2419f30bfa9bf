/**
 * Building blocks for distributed programs: each has a part for `combine`, and a typed handle. A Cordwood server
 * contains all of them.
 */
export { MapPart, type MapPartOptions } from '../machine/maps/map-part.ts';
export type {
  LockCondition,
  MapChange,
  MapCondition,
  MapEntry,
  MapEvent,
  MapInfo,
  MapPage,
  MapTransaction,
} from '../client/maps/map-codec.ts';
export { BullPart } from '../machine/bullmq/bull-part.ts';
export { CounterPart } from '../machine/counters/counter-part.ts';
export type { AddOptions, CounterInfo, ExpiringCount } from '../client/counters/counter.ts';
export { Counter } from '../client/counters/counter.ts';
export { type LockHolders, LockPart } from '../machine/locks/lock-part.ts';
export type { LockHolder, LockInfo, LockState, LockWaiter } from '../client/locks/lock-codec.ts';
export { Election } from '../client/locks/election.ts';
export { HeldLock } from '../client/locks/held-lock.ts';
export { type AcquireOptions, Lock } from '../client/locks/lock.ts';
export { ReplicatedMap } from '../client/maps/replicated-map.ts';
export type { DeleteOptions, MapListOptions, PutOptions } from '../client/maps/replicated-map.ts';
export type { KeepOptions, KeptEntry } from '../client/maps/kept-entry.ts';
export type { WatchOptions } from '../client/maps/watch-map.ts';
export { QueuePart } from '../machine/queues/queue-part.ts';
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
  QueueStatus,
  ResultOptions,
  Schedule,
  TakeJobOptions,
} from '../client/queues/job-types.ts';
export type { Recurrence } from '../machine/queues/recurrence.ts';
export { JobQueue } from '../client/queues/job-queue.ts';
export type { Job } from '../client/queues/job.ts';
export type { JobsOptions, WorkOptions } from '../client/queues/work.ts';
export type { CallOptions, CommandOptions, QueryOptions, ReadLevelName } from '../client/options.ts';
export { combine, type CombineOptions, type MachinePart } from '../machine/combined/combine.ts';
export type { TypedCalls, TypedMachine } from '../machine/defined/machine-types.ts';
export type {
  ApplyMeta,
  Calendar,
  NamedCall,
  ChangeMeta,
  SnapshotView,
  StateMachine,
  Stock,
  TickMeta,
} from '../machine/state-machine.ts';
export { ReadLevel } from '../../protocol/constants.ts';
export { ByteWriter } from '../../protocol/byte-writer.ts';
