/** Operations on queues. The body of a command or query is a msgpack array that begins with one of these. */
export const QueueOp = {
  push: 70,
  pushMany: 71,
  take: 72,
  ack: 73,
  extend: 74,
  giveBack: 75,
  fail: 76,
  retry: 77,
  discard: 78,
  set: 79,
  schedule: 80,
  unschedule: 81,
  drop: 82,
  /** Sent by the leader when a cron schedule is due. */
  advance: 83,
  progress: 84,
  cancel: 85,
  setGroup: 86,
  pause: 87,
  resume: 88,
  takeMany: 89,
  ackMany: 90,
  info: 91,
  queues: 92,
  failed: 93,
  schedules: 94,
  job: 95,
  jobs: 96,
  groups: 97,
  cancelled: 98,
  expect: 99,
} as const;
export type QueueOp = (typeof QueueOp)[keyof typeof QueueOp];

/**
 * The first byte of a `take` whose answer may have fields after `keepResultMs`: the header of an array with a
 * 16-bit length. Programs unpack the answer by its length, so it may grow only on request.
 */
export const DETAILED_TAKE = 0xdc;

/**
 * All ops from 70 to 99 belong to the queues, and all are used. The range cannot grow, because a program may have given the
 * next numbers to a part of its own. So a new operation is a form of an old one, which a further field selects.
 */
export const QUEUE_OPS = [70, 99] as const;
