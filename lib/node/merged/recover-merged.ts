import { CordwoodError } from '../../../protocol/errors.ts';
import type { Index } from '../../core/types.ts';
import type { LogStore } from '../../log/log-store.ts';
import { describeDamage } from '../guards/quarantine.ts';
import type { Runtime } from '../../util/runtime.ts';
import type { Logger } from '../../util/logger.ts';
import { JOURNAL_TERM, readJournal } from './journal.ts';
import { loadNewest, type MergedState, saveMerged, snapshotMeta } from './merged-files.ts';

export interface RecoveryOptions {
  readonly runtime: Runtime;
  readonly logger: Logger;
  /** Whether no other node can have a copy of the data. */
  readonly isAlone: boolean;
}

/**
 * Reads the merged data from the disk. If a part of it is damaged, the rest is kept, and other nodes send their copies
 * of the missing part.
 *
 * @throws CordwoodError `LOG_DAMAGED` if there is no other node
 */
export async function recoverMerged(
  store: LogStore,
  state: MergedState,
  { runtime, logger, isAlone }: RecoveryOptions,
): Promise<{ readonly damage: string | null; readonly lastIndex: Index }> {
  const { damage, doubt, lastIndex, prevIndex } = store.recovery;
  if (damage !== null && isAlone) {
    const text =
      'the merged data is damaged and no other node has a copy: cordwood recover keeps what can be read of it';
    throw new CordwoodError('LOG_DAMAGED', `${text}: ${describeDamage(damage)}`);
  }
  const loaded = await loadNewest(state, store, runtime);
  for await (const { changes, notes } of readJournal(store, Math.max(loaded, prevIndex) + 1, lastIndex)) {
    state.data.receive(changes, 0, changes.length);
    state.keys.read(notes);
  }
  const found = damage ?? doubt;
  if (found === null) return { damage: null, lastIndex };
  const text = describeDamage(found);
  logger.error(
    { reason: text },
    'a part of the merged data was damaged: the other nodes send what they have of it',
  );
  const next = damage === null ? lastIndex : await startAnew(store, state, Math.max(loaded, lastIndex) + 1);
  await store.setQuarantine(null);
  return { damage: text, lastIndex: next };
}

/** Replaces a damaged journal with a snapshot of the data that could be read. */
async function startAnew(store: LogStore, state: MergedState, index: Index): Promise<Index> {
  const view = saveMerged(state);
  try {
    const writer = await store.snapshots.create(snapshotMeta(index));
    for (const chunk of view.chunks()) await writer.write(chunk);
    await writer.commit();
  } finally {
    view.release();
  }
  store.append({
    ticket: 0,
    hardState: { term: JOURNAL_TERM, vote: 0 },
    resetTo: { index, term: JOURNAL_TERM },
    first: 0,
    last: 0,
    records: [],
  });
  return index;
}
