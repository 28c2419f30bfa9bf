import type { Identity } from '../../log/directory/identity.ts';
import type { Beginning } from '../../log/directory/new-directory.ts';
import { type SalvagedJournal, salvageJournal } from '../../log/directory/salvage-log.ts';
import type { Disk } from '../../log/disk/disk.ts';
import { ownerOf } from '../../log/engine/open-log-files.ts';
import { MergedData } from '../../merge/index.ts';
import { JOURNAL_TERM, recordsIn } from './journal.ts';
import { emptyMerged, loadMerged, type MergedState, saveMerged, snapshotMeta } from './merged-files.ts';

/** The most bytes that are passed from one node's data to another's at once. */
const PIECE_BYTES: number = 4 << 20;

/** Returns the merged data for a new directory, from the content of a snapshot. */
export function mergedBeginning(content: () => Iterable<Uint8Array>): Omit<Beginning, 'merged'> {
  return {
    hardState: { term: JOURNAL_TERM, vote: 0 },
    snapshot: { meta: snapshotMeta(1), content },
    entries: () => [],
  };
}

interface Survivor {
  readonly identity: Identity;
  readonly report: { readonly path: string };
}

/** Merges all readable merged data of stopped nodes; null if none of them has any. */
export async function salvageMerged(
  disk: Disk,
  survivors: readonly Survivor[],
): Promise<Omit<Beginning, 'merged'> | null> {
  let whole: MergedState | null = null;
  for (const { identity, report } of survivors) {
    const owner = ownerOf(identity);
    const journal = salvageJournal(disk, report.path, owner);
    if (journal === null) continue;
    const state = await readJournalOf(journal);
    if (whole === null) whole = state;
    else absorb(whole.data, state.data);
  }
  if (whole === null) return null;
  const view = saveMerged(whole);
  return mergedBeginning(() => view.chunks());
}

async function readJournalOf(journal: SalvagedJournal): Promise<MergedState> {
  const state = emptyMerged();
  const { snapshot } = journal;
  if (snapshot !== null) await loadMerged(state, asynchronous(snapshot()));
  for (const { bytes } of journal.records())
    for (const { changes } of recordsIn(bytes)) state.data.receive(changes, 0, changes.length);
  return state;
}

/** Adds everything that `from` has to `to`. `from` may change, too. */
export function absorb(to: MergedData, from: MergedData): void {
  // Data answers no question that names a later decision, so a node that has missed a drop would contribute nothing.
  if (from.lastDecision < to.lastDecision) fetchMissing(from, to);
  fetchMissing(to, from);
}

function fetchMissing(to: MergedData, from: MergedData): void {
  for (let question: Uint8Array | null = to.question(); question !== null;) {
    const missing = from.answer(question, PIECE_BYTES);
    question = missing === null ? null : to.receive(missing, 0, missing.length).next;
  }
}

async function* asynchronous(pieces: Iterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  yield* pieces;
}
