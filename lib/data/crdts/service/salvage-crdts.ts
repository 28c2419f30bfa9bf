import type { Config } from '../../../core/types.ts';
import type { DirectoryReport } from '../../../log/directory/inspect-directory.ts';
import { type SalvagedJournal, salvageJournal } from '../../../log/directory/salvage-log.ts';
import type { Disk } from '../../../log/disk/disk.ts';
import { CrdtData } from '../state/index.ts';
import { recordsIn } from './journal.ts';
import { emptyCrdts, loadCrdts, type CrdtState, saveCrdts } from './crdt-files.ts';
import { ownerOf } from '../../../log/directory-layout.ts';

/** The most bytes that are passed from one node's data to another's at once. */
const PIECE_BYTES: number = 4 << 20;

/**
 * Merges all readable CRDT data of stopped nodes, and applies the decisions of `config`, the last
 * configuration of their cluster. Returns null if there is neither.
 */
export async function salvageCrdts(
  disk: Disk,
  directories: readonly Pick<DirectoryReport, 'identity' | 'path'>[],
  config: Pick<Config, 'decisions'>,
): Promise<(() => Iterable<Uint8Array>) | null> {
  let whole: CrdtState | null = null;
  for (const { identity, path } of directories) {
    const journal = identity && salvageJournal(disk, path, ownerOf(identity));
    if (journal === null) continue;
    const state = await readJournalOf(journal);
    if (whole === null) whole = state;
    else {
      absorb(whole.data, state.data);
      whole.keys.read(state.keys.encode());
    }
  }
  return decided(whole, config);
}

/** Like `salvageCrdts`, for the data in a continuous backup. */
export async function resumeCrdts(
  content: AsyncIterable<Uint8Array> | null,
  config: Pick<Config, 'decisions'>,
): Promise<(() => Iterable<Uint8Array>) | null> {
  if (content === null) return decided(null, config);
  const state = emptyCrdts();
  await loadCrdts(state, content);
  return decided(state, config);
}

function decided(
  state: CrdtState | null,
  config: Pick<Config, 'decisions'>,
): (() => Iterable<Uint8Array>) | null {
  let whole = state;
  // A drop is acknowledged when it is committed, and may not have reached any of these journals. Even without data, the
  // numbers of the decisions must be known: a new node passes through the old configurations, and would repeat them.
  for (const { number, what } of config.decisions ?? []) {
    const { data } = (whole ??= emptyCrdts());
    // Earlier decisions that were lost with a journal must not hold up this one.
    data.decide(number, what, Math.min(data.lastDecision, number - 1));
  }
  if (whole === null) return null;
  const view = saveCrdts(whole);
  return () => view.chunks();
}

/** Reads the journal of a stopped node. */
export async function readJournalOf(journal: SalvagedJournal): Promise<CrdtState> {
  const state = emptyCrdts();
  const { snapshot } = journal;
  if (snapshot !== null) await loadCrdts(state, asynchronous(snapshot()));
  for (const { bytes } of journal.records())
    for (const { changes, notes } of recordsIn(bytes)) {
      state.data.receive(changes, 0, changes.length);
      state.keys.read(notes);
    }
  return state;
}

type OnRecords = (records: Uint8Array) => void;

/** Adds everything that `from` has to `to`, and passes the records to `onRecords`. `from` may change, too. */
export function absorb(to: CrdtData, from: CrdtData, onRecords?: OnRecords): void {
  // `answer` ignores a sync request that names a later decision, so a node that has missed a drop would
  // contribute nothing.
  if (from.lastDecision < to.lastDecision) fetchMissing(from, to);
  fetchMissing(to, from, onRecords);
}

function fetchMissing(to: CrdtData, from: CrdtData, onRecords?: OnRecords): void {
  for (let request: Uint8Array | null = to.syncRequest(); request !== null;) {
    const missing = from.answer(request, PIECE_BYTES);
    if (missing === null) return;
    onRecords?.(missing);
    request = to.receive(missing, 0, missing.length).next;
  }
}

async function* asynchronous(pieces: Iterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  yield* pieces;
}
