import { copyOf } from '../../../../protocol/byte-writer.ts';
import { MAX_TICKET_LENGTH, MAX_WAIT_COUNT } from '../../../../protocol/client/wait-ticket.ts';
import { Limits, MAX_ADMIN_WAIT_MS } from '../../../../protocol/constants.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import type { DecodedMap } from '../../../../protocol/msgpack/msgpack.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import { badValue } from '../../4-serve-requests/members/membership-plan.ts';
import type { TakeRequest } from '../../4-serve-requests/reads/waiter-line.ts';
import type { Waiters } from '../../4-serve-requests/reads/waiters.ts';

/*
 * A client that waits for a value or a job does so at the leader. Its requests travel in `admin` frames, because other
 * nodes relay those without a time limit, but they administer nothing.
 */

/** The longest command for which a client can wait. */
const MAX_COMMAND_BYTES = 4096;

export interface WaitOpsDeps extends Pick<CommonDeps, 'core' | 'loop' | 'replies'> {
  readonly waiters: Waiters;
}

/** Resolves when there is something for the request's command to take, or its time is over. */
export function waitToTake(
  request: DecodedMap,
  deps: WaitOpsDeps,
  { isGone }: { readonly isGone: () => boolean },
): Promise<object> {
  return new Promise((resolve, fail) => {
    beginWait(request, deps, {
      isGone,
      settle: (ready, count = 1) => resolve(count > 1 ? { ready, count } : { ready }),
      fail,
    });
  });
}

/**
 * Like `waitToTake`, with callbacks.
 *
 * @throws CordwoodError if the wait cannot begin
 */
export function beginWait(
  request: DecodedMap,
  { core, loop, replies, waiters }: WaitOpsDeps,
  { isGone, settle, fail }: Pick<TakeRequest, 'isGone' | 'settle' | 'fail'>,
): void {
  const ticket = request.string('ticket', MAX_TICKET_LENGTH);
  const command = request.get('command');
  if (!(command instanceof Uint8Array) || command.length > MAX_COMMAND_BYTES)
    throw badValue(`command must be a byte string of at most ${MAX_COMMAND_BYTES} bytes`);
  const count = request.has('count') ? request.integer('count', MAX_WAIT_COUNT) : 1;
  if (count === 0) throw badValue('count must be at least 1');
  const wait = {
    count,
    command: copyOf(command, 0, command.length),
    waitMs: request.integer('waitMs', MAX_ADMIN_WAIT_MS),
    waitedMs: request.has('waitedMs') ? request.integer('waitedMs', MAX_ADMIN_WAIT_MS) : 0,
    ticket,
    key: request.has('key') ? request.string('key', Limits.maxIdempotencyKeyBytes) : '',
    isGone,
    settle,
    fail,
  };
  const why = core.leader === 0 ? replies.reason() : null;
  if (why !== null) throw new CordwoodError('NOT_LEADER', why);
  waiters.wait(wait, loop.now);
}

/** Returns the request that ends the wait which `request` has begun. */
export function endOfWait(request: DecodedMap): { op: string; ticket: string } {
  return { op: 'stopWaiting', ticket: request.string('ticket') };
}

export function stopWaiting(request: DecodedMap, { waiters }: WaitOpsDeps): object {
  waiters.leave(request.string('ticket', MAX_TICKET_LENGTH));
  return {};
}
