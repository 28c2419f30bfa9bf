import type { WebSocket } from 'ws';
import { CordwoodError } from '../../../protocol/errors.ts';

/** Messages for one watcher, each in JSON. They are requested as fast as the watcher reads them. */
export type Messages = (signal: AbortSignal) => AsyncIterable<Uint8Array>;

/**
 * Creates the messages of a WebSocket at `/v1/live` that replace the node's status. Returns null if the query is for
 * other data.
 *
 * @throws CordwoodError `MALFORMED`
 */
export type LiveFeed = (query: URLSearchParams) => Messages | null;

/** The close code for a stream that cannot continue. */
const FAILED = 1011;

/** Sends messages until the returned function is called. If they end with an error, the error is the last message. */
export function sendMessages(watcher: WebSocket, messages: Messages): () => void {
  const ending = new AbortController();
  void sendAll(watcher, messages(ending.signal));
  return () => {
    ending.abort();
  };
}

async function sendAll(watcher: WebSocket, messages: AsyncIterable<Uint8Array>): Promise<void> {
  try {
    for await (const message of messages) {
      await new Promise<void>((resolve) => {
        watcher.send(message, { binary: false }, () => {
          resolve();
        });
      });
    }
  } catch (error) {
    if (watcher.readyState !== watcher.OPEN) return;
    const known = CordwoodError.is(error) ? error : new CordwoodError('OUTCOME_UNKNOWN', String(error));
    const { code, message, outcome } = known;
    watcher.send(JSON.stringify({ type: 'error', error: { code, message, outcome } }));
    watcher.close(FAILED, code);
  }
}
