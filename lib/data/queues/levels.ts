/** The levels of the queues, each named for the main thing that it added. The number is also that of the snapshot format. */
export const QueueLevel = {
  first: 1,
  /** Groups, priorities, options of single jobs, results, cancelling, late acks, and cron by the wall clock. */
  groups: 2,
  /** Debouncing, pauses, several jobs in one take or ack, statistics, and no limit on the size of all queues. */
  debounce: 3,
  /** A job pays only for its own failures, and keeps a record of its attempts and, when it fails, its key. */
  attempts: 4,
  /** Runs that cost no attempt are counted, have growing pauses, and end at `maxRuns`. One crash isolates no job. */
  runs: 5,
  /** The pattern of a reason can be narrowed to a status. */
  statuses: 5,
  /** A restored job keeps its ID, its attempts, and whether its failure was reported. */
  originals: 6,
  /** A discard or retry can be limited to the jobs that were checked, and a restore's pause differs from an operator's. */
  conditions: 7,
} as const;
