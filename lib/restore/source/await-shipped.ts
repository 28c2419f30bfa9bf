import { extentOf } from '../../backup/choose-history.ts';
import { clusterTagOf, type History, Pieces } from '../../backup/object-names.ts';
import type { Repository } from '../../backup/repository.ts';
import type { Client } from '../../client/client.ts';
import { pause, systemRuntime } from '../../util/runtime.ts';

const POLL_MS = 200;

/** Waits until `history` has all that the client's cluster has committed. Resolves to false if it does not get that far. */
export async function awaitShipped(
  client: Client,
  repository: Repository,
  history: History,
  timeoutMs: number,
): Promise<boolean> {
  if (history.cluster !== clusterTagOf(client.clusterId ?? '')) return false;
  const { commitIndex } = await client.status();
  if (((await extentOf(repository, history))?.lastIndex ?? 0) >= commitIndex) return true;
  for (const untilMs = systemRuntime.now() + timeoutMs; systemRuntime.now() < untilMs;) {
    await pause(systemRuntime, POLL_MS);
    if ((await Pieces.list(repository, history, commitIndex).next()).done !== true) return true;
  }
  return false;
}
