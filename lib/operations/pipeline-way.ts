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
 * After a write with a reply of this size, a pipeline starts nothing until all its writes have ended. Their responses may have
 * filled the session (16 MiB, or 4,096 of twice this size), so that the last ones were refused and will be sent again. A new
 * write would acknowledge the first responses, find room, and overtake those.
 */
export const LARGE_REPLY_BYTES = 2048;
