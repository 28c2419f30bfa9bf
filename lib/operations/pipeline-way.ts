import { planOf } from './operation-plan.ts';
import type { OperationRequest } from './operation-request.ts';

/**
 * The path of a request through a client and a node. Requests that take the same way take effect in the order in which
 * they were started. Different ways have no common order: a `size` could overtake the `push` before it. An operation runs
 * `alone` if it may wait or send several requests, because later operations could take effect in between.
 */
export type PipelineWay = 'write' | 'read' | 'service' | 'alone';

/** Derives the way of a request from the declaration of its operation. */
export function wayOf(request: OperationRequest): PipelineWay {
  const { operation, fields, idempotencyKey } = request;
  const { isAlone, run, send, right } = planOf(operation);
  if (isAlone || 'waitMs' in fields || (run !== undefined && idempotencyKey !== undefined)) return 'alone';
  return send === undefined ? right : 'service';
}

/** Whether a request may start while earlier ones, which take the way `current`, are still in progress. */
export function mayJoin(way: PipelineWay, current: PipelineWay): boolean {
  return way === current && way !== 'alone';
}

/**
 * Replies from this size on count as large. A session keeps 16 MiB of responses, which is 4,096 of twice this
 * size.
 */
const LARGE_REPLY_BYTES = 2048;

/**
 * Whether a pipeline must start nothing after this reply until all its writes have ended. Their responses may have filled the
 * session, so that the last ones were refused. A new write would be refused too, after it had entered the log.
 * Lists and records are not measured, and count as large.
 *
 * @param window the most writes that the pipeline keeps in progress
 */
export function isLargeReply(reply: unknown, window = 4096): boolean {
  const limit = LARGE_REPLY_BYTES * Math.min(1, 4096 / window);
  // A UTF-16 code unit takes at most three bytes, so short replies need not be measured.
  if (typeof reply === 'string') return reply.length * 3 >= limit && Buffer.byteLength(reply) >= limit;
  return reply instanceof Uint8Array ? reply.length >= limit : reply !== null && typeof reply === 'object';
}
