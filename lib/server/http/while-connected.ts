import { CordwoodError } from '../../../protocol/errors.ts';
import { forgetAbort, listenForAbort } from '../../client/calls/abort-signals.ts';
import type { Request } from './http-request.ts';

/**
 * Runs `wait` with a signal that aborts when the client disconnects, because it could not receive what comes then.
 * Returns null in that case. A client that has only finished sending looks the same, so its wait ends, too. If the node
 * stops or the caller loses its right, this throws an error that says so.
 */
export async function whileConnected<T>(
  { incoming: { socket }, closing, loss }: Pick<Request, 'incoming' | 'closing' | 'loss'>,
  wait: (signal: AbortSignal) => Promise<T>,
): Promise<T | null> {
  const left = new AbortController();
  const leave = (): void => {
    left.abort();
  };
  const listener = { onAbort: leave };
  const endings = loss === null ? [closing] : [closing, loss];
  for (const ending of endings) listenForAbort(ending, listener);
  for (const event of ['end', 'close']) socket.once(event, leave);
  if (socket.readableEnded || socket.destroyed || endings.some(({ aborted }) => aborted)) leave();
  try {
    return await wait(left.signal);
  } catch (error) {
    if (!CordwoodError.is(error) || error.code !== 'ABORTED' || error.outcome !== 'not_applied') throw error;
    for (const ending of endings) if (ending.aborted) throw ending.reason as CordwoodError;
    return null;
  } finally {
    for (const ending of endings) forgetAbort(ending, listener);
    for (const event of ['end', 'close']) socket.off(event, leave);
  }
}
