export { ReadLevel, Status } from '../../protocol/constants.ts';
export {
  CordwoodError,
  ErrorCodes,
  type CordwoodErrorOptions,
  type ErrorCode,
  type Outcome,
} from '../../protocol/errors.ts';
export type { Address } from '../../protocol/address.ts';
export type { LeaderHint } from '../../protocol/client/client-codec.ts';
export type * from '../node/index.ts';
export { type Channel, type ChannelEvents, type OpenChannel } from './link/channel.ts';
export { Client } from './client.ts';
export type { Answer, ClientCore, ClientEvents, ConnectedNode } from './client-core.ts';
export {
  type ChangeCallOptions,
  ClusterAdmin,
  type NewMember,
  type MemberPlace,
  type QuorumChange,
  type ReplacementNode,
} from './cluster-admin.ts';
export { Cache, type CacheOptions } from './apps/cache.ts';
export { type Allowance, RateLimiter, type RateLimit } from './apps/rate-limiter.ts';
export { type SubscribeOptions, type Subscription, Topic } from './apps/topic.ts';
export type { MachineClient } from './machine-client.ts';
export type {
  CommandsOf,
  InputOf,
  NamesOf,
  OutputOf,
  QueriesOf,
  TypedCalls,
  TypedMachine,
} from '../machine/defined/machine-types.ts';
export type {
  CallOptions,
  ClientOptions,
  CommandOptions,
  QueryOptions,
  ReadLevelName,
  TakeOptions,
} from './options.ts';
export type { ClientTls, ClientTlsOptions } from './security/client-tls.ts';
export type { TokenOption } from './security/token-source.ts';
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
export { Stack, type StackCalls } from './stacks/stack.ts';
export type { ListOptions, StackClient, StackInfo } from './stacks/stack-client.ts';
export type {
  LockCondition,
  MapChange,
  MapCondition,
  MapEntry,
  MapEvent,
  MapInfo,
  MapPage,
  MapTransaction,
} from './maps/map-codec.ts';
export {
  type DeleteOptions,
  type MapListOptions,
  type PutOptions,
  ReplicatedMap,
} from './maps/replicated-map.ts';
export type { KeepOptions, KeptEntry } from './maps/kept-entry.ts';
export { Merged, MergedCounter, type MergedInfo, MergedMap, MergedSet } from './merged/merged.ts';
export type { WatchOptions } from './maps/watch-map.ts';
export { type AddOptions, Counter, type CounterInfo, type ExpiringCount } from './counters/counter.ts';
export type { LockHolder, LockInfo, LockState, LockWaiter } from './locks/lock-codec.ts';
export { Election } from './locks/election.ts';
export { HeldLock } from './locks/held-lock.ts';
export { type AcquireOptions, Lock } from './locks/lock.ts';
export type * from './queues/job-types.ts';
export type { Recurrence } from '../machine/queues/recurrence.ts';
export { JobQueue } from './queues/job-queue.ts';
export type { Job } from './queues/job.ts';
export type { JobsOptions, WorkOptions } from './queues/work.ts';
export type { CronJob, CronOptions, CronWork } from './queues/cron-job.ts';
