import { CordwoodError } from '../../../../protocol/errors.ts';
import { writeBase, writeJournal } from '../../../backup/images.ts';
import { type Base, type History, Journals, type Mark, type Writer } from '../../../backup/object-names.ts';
import type { Repository } from '../../../backup/repository.ts';
import { releaseAndWait } from '../../../machine/shared/release-views.ts';
import type { SnapshotView } from '../../../machine/state-machine.ts';
import { pause, throwIfAborted } from '../../../util/runtime.ts';
import { waitUntil } from '../../0-base/loop/turn-loop.ts';
import { viewChunks } from '../../7-repair/files/view-chunks.ts';
import type { LeaderTerm } from './leader-term.ts';

/** The journal is shipped whole, so a large one is shipped less often: at about this rate, and at least this often. */
const JOURNAL_BYTES_PER_MS = 64;
const LONGEST_JOURNAL_MS = 300_000;

/** A new leader looks so far back for the last copy of its predecessor. */
const LOOK_BACK_MS = 2 * LONGEST_JOURNAL_MS;

/** A base waits so long for the node to apply entries, before that counts as a failure. */
const APPLY_MS = 10_000;

/** What happens while a base is written. */
export interface BaseEvents {
  /** Called when the state after this entry has been captured. */
  readonly taken: (mark: Mark, features: readonly string[] | undefined) => void;
  /** Called with the number of bytes of the state that have been read so far. */
  readonly read: (bytes: number) => void;
}

/** Ships what is not log: bases, and copies of the journal of CRDTs. */
export class ImageShipper {
  /** Since when a copy of the journal is due, on the cluster's clock; null if none is. */
  journalDueMs: number | null = null;
  /** When the last base or copy of the journal was taken. */
  lastTakenMs = 0;
  /** When the latest complete copy of the journal was taken, apart from those of bases; 0 if none is known. */
  lastCopyMs = 0;
  readonly #leader: LeaderTerm;
  readonly #history: History;
  readonly #writer: Writer;
  /** See `NodeService.backupVersion`. */
  #shippedVersion: number | null = null;

  constructor(leader: LeaderTerm, history: History, writer: Writer) {
    this.#leader = leader;
    this.#history = history;
    this.#writer = writer;
  }

  /** Writes a base of the present state, and with it a copy of the journal. */
  async shipBase(signal: AbortSignal, events: BaseEvents): Promise<Base> {
    const leader = this.#leader;
    const { clusterId, core, holds, services, state } = leader.node;
    if (this.#whyEarly() !== null) await this.#awaitEntries(signal);
    if (holds.stopsSending('backup'))
      throw new CordwoodError('BUSY', "this node's state may differ from the cluster's");
    if (services.isBackupPartial()) throw new CordwoodError('BUSY', 'this node is still fetching the CRDTs');
    const repository = leader.repository.with({ signal });
    const index = state.appliedIndex;
    const whyEarly = this.#whyEarly();
    if (whyEarly !== null) throw new CordwoodError('BUSY', whyEarly);
    // Capture all of these in one turn, so that they describe the same moment.
    const meta = core.snapshotMetaAt(index);
    const takenMs = this.#takenMs();
    const version = services.backupVersion();
    const memoryBytes = Math.round(state.heapBytes + state.unpagedBytes + state.pager.pinnedBytes);
    const views: SnapshotView[] = [];
    try {
      const journal = services.backup();
      if (journal !== null) views.push(journal);
      const view = state.snapshot();
      views.push(view);
      const mark = await leader.log.markOf(index);
      if (mark === null)
        throw new CordwoodError('BUSY', 'the log was compacted while a base snapshot was being taken');
      events.taken(mark, meta.config.features);
      const copy = { takenMs, ...this.#writer };
      if (journal !== null)
        await writeJournal(repository, this.#history, copy, this.#chunks(journal, signal));
      const { keyId } = repository;
      const { parentEnd, parentHistory: history } = leader.node.environment;
      const about = {
        clusterId,
        machine: state.machine.name,
        meta,
        keyId,
        hasJournal: journal !== null,
        keepMs: leader.settings.keepMs,
        hasAnswers: state.effects !== null,
        memoryBytes: memoryBytes < Infinity ? memoryBytes : undefined,
        ...(parentEnd && history !== undefined && { restoredFrom: { history, ...parentEnd } }),
      };
      const lost: string[] = [];
      const chunks = this.#chunks(view, signal, events.read, lost);
      const base = await writeBase(repository, this.#history, { ...mark, ...copy }, about, chunks, lost);
      this.#shippedVersion ??= version;
      return base;
    } finally {
      await releaseAndWait(views, leader.node.runtime);
    }
  }

  /** Returns why the node must apply more entries before a base; null if it need not. */
  #whyEarly(): string | null {
    const { core, state } = this.#leader.node;
    // In a cluster restored to an earlier point, these pending refusals would apply to unrelated commands at
    // the same indexes.
    if (state.refusals.recorded.commands.some(({ index }) => index > state.appliedIndex))
      return 'this node has not yet applied the log entries that contain refused commands';
    const isCompacted = state.appliedIndex <= core.prevIndex || core.installing;
    return isCompacted
      ? 'a base snapshot must wait until the last applied entry is one that is still in the log'
      : null;
  }

  /**
   * Waits until a base may be taken. The wait is normal after a start or a snapshot, and ends automatically.
   */
  async #awaitEntries(signal: AbortSignal): Promise<void> {
    const { loop } = this.#leader.node;
    this.#leader.proposeEmpty();
    const limits = { deadlineMs: loop.now + APPLY_MS, signal };
    await waitUntil(loop, () => this.#whyEarly() === null, limits, this.#whyEarly()!);
  }

  /** Ships the journal whenever it has changed, and a last time when the term ends. Changes of CRDTs cause no turn. */
  async shipJournals(signal: AbortSignal, ended: AbortSignal): Promise<void> {
    const leader = this.#leader;
    const { clock, runtime, services } = leader.node;
    const repository = leader.repository.with({ signal });
    for (let bytes = 0; ;) {
      const isLast = ended.aborted;
      const version = services.backupVersion();
      const isChanged = version !== null && version !== this.#shippedVersion;
      if (isChanged) this.journalDueMs ??= clock.read();
      // A new member's partial copy of the journal must not supersede the previous leader's complete copy.
      const ships = isChanged && !services.isBackupPartial();
      if (ships) {
        bytes = await leader.persist('uploading the CRDTs', 5_000, signal, () =>
          this.#shipJournal(repository, signal),
        );
        this.#shippedVersion = version;
        this.journalDueMs = null;
      }
      if (isLast) return;
      const restMs = ships ? Math.min(bytes / JOURNAL_BYTES_PER_MS, LONGEST_JOURNAL_MS) : 0;
      await pause(runtime, Math.max(leader.settings.intervalMs, restMs), ended);
    }
  }

  /** Whether a restore of the latest state from `base` would miss its copy of the journal. */
  async lacksCopy(repository: Repository, base: Base): Promise<boolean> {
    const takenMs = this.lastCopyMs;
    if (takenMs <= base.takenMs) return false;
    return (await Journals.list(repository, this.#history, takenMs).next()).done === true;
  }

  async #shipJournal(repository: Repository, signal: AbortSignal): Promise<number> {
    if (this.lastCopyMs === 0) {
      const sinceMs = this.#leader.node.clock.read() - LOOK_BACK_MS;
      const copies = await Journals.all(repository, this.#history, sinceMs);
      this.lastCopyMs = copies.at(-1)?.takenMs ?? 0;
    }
    const view = this.#leader.node.services.backup();
    if (view === null) return 0;
    try {
      const copy = { takenMs: this.#takenMs(), beforeMs: this.lastCopyMs, ...this.#writer };
      const bytes = await writeJournal(repository, this.#history, copy, this.#chunks(view, signal));
      this.lastCopyMs = copy.takenMs;
      return bytes;
    } finally {
      view.release();
    }
  }

  /** Returns a unique time for an image, because the time is part of its name. */
  #takenMs(): number {
    const { clock, state } = this.#leader.node;
    return (this.lastTakenMs = Math.max(clock.read(), state.timeMs, this.lastTakenMs + 1));
  }

  async *#chunks(
    view: SnapshotView,
    signal: AbortSignal,
    onRead?: BaseEvents['read'],
    lost?: string[],
  ): AsyncGenerator<Uint8Array> {
    const { node } = this.#leader;
    const wasLow = node.space.low;
    const check = (): void => {
      throwIfAborted(signal);
      // What changes while a view is open is kept twice, and a slow upload must not fill the disk with it.
      if (node.space.low && !wasLow)
        throw new CordwoodError(
          'DISK_FULL',
          'the disk is filling up while the state is being read for the backup',
        );
    };
    let bytes = 0;
    for await (const chunk of viewChunks(node, view, check, lost)) {
      yield chunk;
      bytes += chunk.length;
      onRead?.(bytes);
    }
  }
}
