/** A set of `Cause` bits. */
export type Causes = number;

/**
 * What has caused a turn, or has happened in it. Only the events of an ordinary request have a bit of their own. Any other
 * event concerns all components, so code that does not say what it has changed cannot leave one asleep.
 */
export const Cause = {
  /** A linearizable read or a poll has arrived, or a message that confirms one. */
  read: 1,
  /** A write has arrived, or the answer to a forwarded one. */
  write: 2,
  /** A request has arrived that may wait for a change, or belong to a transaction. */
  wait: 4,
  /** Entries or their acks have arrived, or a write to the log has begun or ended. */
  log: 8,
  /** Entries have been applied, or pages have been loaded. */
  state: 16,
  /** The timer has fired, or some component's `nextTurnMs` has come. */
  time: 32,
  /** Anything else. */
  other: 64,
} as const;

export const NO_CAUSE: Causes = 0;
export const ANY_CAUSE: Causes = 127;
/** For a component that follows commits, and to which reads make no difference. */
export const ANY_BUT_READS: Causes = ANY_CAUSE & ~Cause.read;
