import { randomUUID } from 'node:crypto';
import { CordwoodError } from '../../../protocol/errors.ts';
import { extentOf } from '../../backup/choose-history.ts';
import { clusterTagOf, type History, Pieces } from '../../backup/object-names.ts';
import type { Repository } from '../../backup/repository.ts';
import { findRestorePoint } from '../../backup/restore-point.ts';
import type { Client } from '../../client/client.ts';
import { Counters } from '../../data/counters/operations.ts';
import { PROGRESS_PREFIX, tryOn } from '../../operations/data-copy.ts';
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
  const status = await ifAuthorized(client.status());
  const shippedIndex = (await extentOf(repository, history))?.lastIndex ?? 0;
  if (status !== null && shippedIndex >= status.commitIndex) return true;
  const isShipped =
    status === null
      ? await logMarker(client, repository, history, shippedIndex)
      : async () => (await Pieces.list(repository, history, status.commitIndex).next()).done !== true;
  for (const untilMs = systemRuntime.now() + timeoutMs; systemRuntime.now() < untilMs;) {
    await pause(systemRuntime, POLL_MS);
    if (await isShipped()) return true;
  }
  return false;
}

/** Resolves to null if the client's token does not permit the request. */
export function ifAuthorized<T>(request: Promise<T>): Promise<T | null> {
  return request.catch((error: unknown) => {
    if (CordwoodError.is(error) && error.code === 'UNAUTHORIZED') return null;
    throw error;
  });
}

/**
 * A token with `only` may not read the commit index. It can commit a unique command that changes nothing: the deletion of
 * a counter that does not exist. Resolves to a test of whether the backup has that command after the entry `index`.
 */
async function logMarker(
  client: Client,
  repository: Repository,
  history: History,
  index: number,
): Promise<() => Promise<boolean>> {
  const name = `${PROGRESS_PREFIX}marker:${randomUUID()}`;
  await tryOn(client, Counters.delete, { name });
  const point = await findRestorePoint(repository, {
    history: history.name,
    index,
    skipsJournal: true,
    acceptsGaps: true,
  });
  return async () => {
    for await (const { bytes } of point.laterEntries())
      if (Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).includes(name)) return true;
    return false;
  };
}
