import type { SnapshotMeta } from '../../../core/types.ts';
import { lengthOf, type RecentFile, type Sections } from '../../../log/directory/recent-file.ts';
import { attempt } from '../../../log/disk/disk-error.ts';
import type { SnapshotStore } from '../../../log/log-store.ts';
import { RECENT } from '../../../machine/abilities.ts';
import { type Child, holdersOf } from '../../../machine/router.ts';
import type { ReplicatedState } from '../../../machine/sessions/replicated-state.ts';
import { FieldReader } from '../../../machine/sessions/session-codec.ts';
import { encodeRevisionRanges, readRevisionRanges } from '../../../machine/sessions/skipped-revisions.ts';
import type { Logger } from '../../../util/logger.ts';

/** The file is rewritten when it would exceed twice the size of the histories by this much. */
const SLACK_BYTES = 64 << 10;
/** The section for `SkippedRevisions.local`. Each record has the whole list. The sections of parts have a slash in their names. */
const SKIPPED_SECTION = 'skipped-revisions';

/** What the file contains, if the next record can continue it. */
interface Appendable {
  readonly revision: number;
  readonly fileBytes: number;
  readonly epochs: WeakSet<object>;
}

/**
 * Preserves the recent changes that parts keep in memory (`RECENT`) across a restart. Replay rebuilds only the changes after
 * the latest snapshot, so each snapshot first saves the changes that it covers, however often snapshots are taken.
 */
export class RecentChanges {
  readonly #file: RecentFile;
  readonly #snapshots: SnapshotStore;
  readonly #logger: Logger;
  /** Changes up to this revision are never saved, because they may contain values that a vacuum has removed. */
  #vacuumedRevision = 0;
  #appendable: Appendable | null = null;
  /** The running write, which never rejects. There is at most one, because a node takes one snapshot at a time. */
  #writing: Promise<void> | null = null;
  #isFailing = false;
  /** The index of the restored snapshot, if the disk could not read the file at startup. */
  #unreadIndex: number | null = null;

  constructor(file: RecentFile, snapshots: SnapshotStore, logger: Logger) {
    this.#file = file;
    this.#snapshots = snapshots;
    this.#logger = logger;
  }

  /** Called at startup, after the latest snapshot has been restored and before any entry is applied. */
  load(state: ReplicatedState): void {
    const { machine, revision, skippedRevisions } = state;
    const { latest } = this.#snapshots;
    const sections = latest && this.#file.read(latest);
    if (sections === null) {
      if (latest !== null && this.#file.isUnread) this.#unreadIndex = latest.meta.index;
      else attempt(() => this.#file.remove());
      return;
    }
    for (const part of holdersOf(machine, RECENT)) {
      const saved = sections.get(nameOf(part));
      if (saved !== undefined) part.machine[RECENT].load(saved);
    }
    const skipped = sections.get(SKIPPED_SECTION)?.at(-1);
    if (skipped === undefined) return;
    const ranges = readRevisionRanges(new FieldReader(skipped, 0, skipped.length));
    skippedRevisions.restore(revision, skippedRevisions.replicated, ranges);
  }

  /**
   * Called when the snapshot `meta` of the present state begins. It must not be committed before this resolves. A failure
   * only costs history, so this never rejects.
   */
  saveForSnapshot(state: ReplicatedState, meta: SnapshotMeta, hasSpace: boolean): Promise<void> {
    const writing = this.#writeRecord(state, meta, hasSpace).then(
      () => void (this.#isFailing = false),
      (error: unknown) => this.#onFailed(error),
    );
    return (this.#writing = writing.finally(() => (this.#writing = null)));
  }

  async #writeRecord(state: ReplicatedState, meta: SnapshotMeta, hasSpace: boolean): Promise<void> {
    const before = this.#appendable;
    this.#appendable = null;
    const whole = this.#sectionsOf(state);
    if (!hasSpace || whole.size === 0) {
      this.#file.remove();
      return;
    }
    const { revision } = state;
    const epochs = [...holdersOf(state.machine, RECENT)].map(({ machine }) => machine[RECENT].epoch());
    const canAppend = before !== null && epochs.every((epoch) => before.epochs.has(epoch));
    const news = canAppend ? this.#sectionsOf(state, before.revision) : whole;
    const appends = canAppend && before.fileBytes + sizeOf(news) <= 2 * sizeOf(whole) + SLACK_BYTES;
    // After a crash before the commit, the node starts from the previous snapshot.
    const previous = appends ? null : this.#snapshots.latest;
    const record = this.#file.encodeRecord(previous ? [previous.meta, meta] : [meta], appends ? news : whole);
    await (appends ? this.#file.append(record) : this.#file.replace(record));
    const fileBytes = (appends ? before.fileBytes : 0) + lengthOf(record);
    this.#appendable = { revision, fileBytes, epochs: new WeakSet(epochs) };
  }

  /** Called at shutdown, after the last snapshot. It never throws. */
  save(state: ReplicatedState): void {
    const { latest } = this.#snapshots;
    if (latest === null || latest.meta.index > state.appliedIndex) return;
    // Only the unread file has the changes up to this snapshot, and replay rebuilds the later ones.
    if (latest.meta.index === this.#unreadIndex) return;
    try {
      const sections = this.#sectionsOf(state);
      if (sections.size > 0) this.#file.writeWhole(latest, sections);
      else this.#file.remove();
    } catch (error) {
      this.#onFailed(error);
    }
  }

  /** Permanently keeps the changes up to `revision` off the disk. They remain available in memory. */
  async vacuum(revision: number): Promise<void> {
    this.#vacuumedRevision = Math.max(this.#vacuumedRevision, revision);
    while (this.#writing !== null) await this.#writing;
    this.#appendable = null;
    this.#file.remove();
  }

  #sectionsOf({ machine, skippedRevisions: { local } }: ReplicatedState, savedRevision?: number): Sections {
    const sections = new Map<string, readonly Uint8Array[]>();
    for (const part of holdersOf(machine, RECENT)) {
      const pieces = part.machine[RECENT].save(this.#vacuumedRevision, savedRevision);
      if (pieces.length > 0) sections.set(nameOf(part), pieces);
    }
    if (local.length > 0) sections.set(SKIPPED_SECTION, [encodeRevisionRanges(local)]);
    return sections;
  }

  #onFailed(error: unknown): void {
    attempt(() => this.#file.remove());
    if (!this.#isFailing) this.#logger.warn({ err: error }, NOT_SAVED);
    this.#isFailing = true;
  }
}

function sizeOf(sections: Sections): number {
  return lengthOf([...sections.values()].flat());
}

function nameOf({ machine, namespace = '' }: Child): string {
  return `${namespace}/${machine.name ?? ''}`;
}

const NOT_SAVED =
  'recent changes could not be saved: no data is lost, but watches may fail with COMPACTED after the next start';
