import { randomUUID } from 'node:crypto';
import type { Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { GIVE_BACK_KEY_PREFIX } from '../../protocol/constants.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import type { Result } from '../../protocol/operations/operation.ts';
import { forgetAbort, listenForAbort } from '../client/calls/abort-signals.ts';
import type { TakeTurns } from '../client/calls/decode-traits.ts';
import type { Client } from '../client/client.ts';
import { isRetryable } from '../client/retry.ts';
import { dataTypeOf } from './data-type.ts';
import type { OperationRequest } from './operation-request.ts';
import { itemsOf, type RunOptions, runOperation } from './run-operation.ts';

/** Thrown when a wait has ended because its caller is gone. Nothing was taken. */
export const CALLER_LEFT: CordwoodError = new CordwoodError(
  'ABORTED',
  'the wait has ended because the client has closed its side of the connection',
  { outcome: 'not_applied' },
);

/** The connection of a request that waits. */
export interface Waiter {
  readonly socket: Socket;
  /** Each of these ends the wait with its reason: the node stops, or the caller loses its permission. */
  readonly endings: readonly AbortSignal[];
  /** Returns the client for giving back what was taken, if the caller's own might not be allowed to. */
  readonly ownClient?: (() => Client) | undefined;
  /** Returns the turns of a pop, move or take. Its wait for a turn ends with `signal`. */
  readonly turnsUntil?: ((signal: AbortSignal) => TakeTurns) | undefined;
}

/**
 * Like `runOperation`, for a request that waits, in any API with a connection. The wait ends when the caller leaves,
 * because it could not receive what comes then. A caller that has only finished sending looks the same.
 *
 * @throws `CALLER_LEFT`, or the reason of an ending
 */
export async function runWhileConnected(
  client: Client,
  request: OperationRequest,
  call: RunOptions,
  waiter: Waiter,
): Promise<Result | null> {
  const { socket, endings, ownClient, turnsUntil } = waiter;
  const over = new AbortController();
  // Without a reason, each abort would create a DOMException, and thousands of callers can leave at once.
  const end = (): void => over.abort(CALLER_LEFT);
  const listener = { onAbort: end };
  const hasLeft = (): boolean => socket.readableEnded || socket.destroyed;
  for (const ending of endings) listenForAbort(ending, listener);
  for (const event of ['end', 'close']) socket.once(event, end);
  if (hasLeft() || endings.some(({ aborted }) => aborted)) end();
  try {
    const { signal } = over;
    const result = await runOperation(client, request, { ...call, signal, turns: turnsUntil?.(signal) });
    if (
      result !== null &&
      hasLeft() &&
      (await giveBack(ownClient ?? (() => client), request, result, call, endings))
    )
      throw CALLER_LEFT;
    return result;
  } catch (error) {
    if (!CordwoodError.is(error) || error.code !== 'ABORTED') throw error;
    const reason = (endings.find(({ aborted }) => aborted)?.reason ?? CALLER_LEFT) as CordwoodError;
    if (error.outcome === 'not_applied') throw reason;
    // A claim on a lock may have been made. `ABORTED` would not tell the caller to repeat it at another node.
    throw new CordwoodError(reason.code, reason.message, { outcome: 'unknown' });
  } finally {
    for (const ending of endings) forgetAbort(ending, listener);
    for (const event of ['end', 'close']) socket.off(event, end);
  }
}

const GIVE_BACK_PAUSE_MS = 250;

/**
 * Gives back what was taken while its caller disconnected: a value exists nowhere else, and a job would lose
 * an attempt. Resolves to false if nothing was given back. A request with an idempotency key gives nothing
 * back, because the caller gets the result by repeating the request.
 *
 * This process has the only copy, so it retries until the cluster accepts it or an ending aborts.
 */
async function giveBack(
  clientOf: () => Client,
  request: OperationRequest,
  result: Result,
  call: RunOptions,
  endings: readonly AbortSignal[],
): Promise<boolean> {
  const operation = request.operation.removes && dataTypeOf(request.operation)?.giveBack;
  if (operation === undefined || (request.idempotencyKey ?? call.idempotencyKey) !== undefined) return false;
  const items = request.operation.lists === undefined ? [result] : itemsOf(request.operation, result);
  const { name } = request.fields;
  const returned = await Promise.all(
    items.map((item) =>
      returnOne(clientOf, { operation, fields: { ...(item as Result), name } }, call, endings),
    ),
  );
  return returned.includes(true);
}

async function returnOne(
  clientOf: () => Client,
  request: Pick<OperationRequest, 'operation' | 'fields'>,
  call: RunOptions,
  endings: readonly AbortSignal[],
): Promise<boolean> {
  const once = { ...call, signal: undefined, idempotencyKey: GIVE_BACK_KEY_PREFIX + randomUUID() };
  let fields: OperationRequest['fields'] | undefined;
  let unknown: CordwoodError | null = null;
  for (;;) {
    try {
      const client = clientOf();
      // A repeat must be the same command, also if the level has changed meanwhile.
      fields ??= { ...request.fields, ...dataTypeOf(request.operation)?.unseen?.(client) };
      await runOperation(client, { ...request, fields }, once);
      return true;
    } catch (error) {
      if (!CordwoodError.is(error)) throw error;
      if (error.outcome === 'unknown') unknown = error;
      if (!isRetryable(error) || endings.some(({ aborted }) => aborted)) break;
    }
    await sleep(GIVE_BACK_PAUSE_MS);
  }
  if (unknown !== null) throw unknown;
  // The item has certainly not been given back, so the reply is its last chance: the caller may still be
  // reading.
  return false;
}
