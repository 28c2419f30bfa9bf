import { CordwoodError } from '../../../../protocol/errors.ts';
import { isWorthWaiting } from '../../../client/retry.ts';
import { pause } from '../../../util/runtime.ts';
import { describeRun, noResult, noRun } from '../errors.ts';
import { type Head, type Message, RunKeys } from '../layout.ts';
import type { RunStore } from './run-store.ts';

const WAIT_MS = 20_000;
const PAUSE_MS = 100;

/**
 * Waits until the event with this receipt has left the inbox of a run, also while nodes fail.
 *
 * @throws CordwoodError `CONFLICT`, `RUN_FAILED` or `NOT_FOUND` if the run ends or is removed before
 */
export async function awaitReceipt(
  store: RunStore,
  id: string,
  receipt: string,
  signal: AbortSignal | undefined,
): Promise<void> {
  const keys = new RunKeys(id);
  let nonce: string | undefined;
  const readHead = async (): Promise<{ head: Head; revision: number }> => {
    const { head, revision } = await store.head(id, keys, { signal });
    if (head === undefined || head.nonce !== (nonce ??= head.nonce)) throw noRun(store.workflow, id);
    return { head, revision };
  };
  /** Resolves to true if the run has received the event, and to false if the run must be read again. */
  const follow = async (key: string, from: number): Promise<boolean> => {
    for (let position = from; ;) {
      const news = await store.changes(keys.range, position, WAIT_MS, signal);
      // Read the run again after an empty response, because a node that is cut off reports no changes either.
      if (news === null || news.changes.length === 0) return false;
      const first = news.changes.find((change) => change.key === key || change.key === keys.head);
      if (first !== undefined) return first.key === key && first.value === undefined;
      position = news.position;
    }
  };
  for (;;) {
    try {
      const { head, revision } = await readHead();
      const { entries } = await store.range<Message>(keys.inbox, { signal });
      const event = entries.find(({ value }) => value.receipt === receipt);
      if (event === undefined) {
        // Check that the run still exists, because removing a run also empties its inbox.
        await readHead();
        return;
      }
      if (head.state === 'failed') {
        const message = `${noResult(store.workflow, id, head.error).message} (the run keeps the event for a retry)`;
        throw new CordwoodError('RUN_FAILED', message, { outcome: 'unknown', cause: head.error });
      }
      if (head.state !== 'running')
        throw new CordwoodError(
          'CONFLICT',
          `${describeRun(store.workflow, id)} is ${head.state}, and has not received the event ${JSON.stringify(event.value.event)}`,
        );
      if (await follow(event.key, revision)) return;
    } catch (error) {
      if (!isWorthWaiting(error)) throw error;
      await pause(store.calls.runtime, PAUSE_MS);
    }
  }
}
