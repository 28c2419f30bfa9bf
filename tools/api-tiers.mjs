// What the API reference says of each exported name. A name that is not listed is advanced.

/** What an application uses. */
export const RECOMMENDED = `
  RaftNode NodeOptions ReplicaOptions NodeTlsOptions NodeEvents NodeFailure NodeStatus ClusterLabel ReadyOptions CloseOptions
  SnapshotOptions SnapshotResult TransferOptions LeaderTask LeaderTaskContext LeaderTaskOptions WaitKey LeaderInfo Logger Explanation Finding Backup BackupOptions BackupSettings VERSION
  Client ClientOptions LocalClientOptions ClientEvents ClientTlsOptions TokenOption ClusterAdmin
  CallOptions CommandOptions QueryOptions TakeOptions ReadLevelName CordwoodError ErrorCode Outcome WithSchema
  createDashboard Dashboard DashboardOptions KeyvCordwood SessionStore SessionStoreOptions RateLimitStore
  RateLimitStoreOptions RateLimiterCordwood createAdapter SocketAdapterOptions
  Transaction TransactionOptions ChangeConditions TransactionListOptions TransactionPutOptions
  MapInTransaction CounterInTransaction StackInTransaction QueueInTransaction
  JobQueue Job JobInfo JobOptions JobState PushOptions TakeJobOptions JobsOptions WorkOptions BatchWorkOptions OnFailed
  FailOptions ResultOptions FailedJob UnrecoverableError QueueInfo QueueSettings QueueStats QueueStatus GroupInfo
  JobDetails JobAttempt JobFilter JobQuery DelayedJobFilter FailureReason FailureSummary
  GroupLimits Recurrence Schedule ScheduleOptions ScheduleStats CronJob CronOptions CronWork
  RetryAfterError RunHold RunMismatch RunningStep StepChange RunMapOptions RunReuseOptions RunSendOptions RunCancelOptions
  Workflow WorkflowRun WorkflowCode WorkflowOptions WorkflowWorkOptions WorkflowInTransaction RunStartOptions RunListOptions
  RunCallOptions RunChangeOptions RunRetryOptions RunCommandOptions RunState RunSummary RunInfo RunDetails RunFailure StepInfo StepContext StepOptions StepError EventOptions ChildOptions RaceWinner
  ReplicatedMap MapEntry MapEvent MapInfo MapPage MapListOptions PutOptions DeleteOptions WatchOptions KeepOptions
  KeptEntry Lock HeldLock Election AcquireOptions LockHolder LockInfo LockState LockWaiter
  Counter AddOptions CounterInfo ExpiringCount Stack StackInfo StackBound StackPushOptions StackRangeOptions StackWorkOptions StackHandlerContext Merged MergedCounter MergedMap MergedSet MergedInfo
  Cache CacheOptions RateLimiter RateLimit Allowance Topic TopicOptions SubscribeOptions Subscription
  builtInMachine BuiltInMachineOptions defineMachine CollectionMachineDefinition collection Collection EntryRange
  ReadonlyCollection CommandError CommandMeta QueryMetadata MachineClient
  startServer Server ServerOptions ServerTlsOptions
  createCordwoodBackend CordwoodConnection BackendOptions copyFromRedis CopyOptions CopyReport
  startTestNode TestClock TestNode TestNodeOptions simulate SimulateOptions simulateUpgrade SimulateUpgradeOptions
`
  .trim()
  .split(/\s+/);

/** Members of recommended classes that an application does not need. */
export const ADVANCED_MEMBERS = { RaftNode: 'submit query detach onRoom saturated' };
