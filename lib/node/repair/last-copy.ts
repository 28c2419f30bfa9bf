import { CordwoodError, messageOf } from '../../../protocol/errors.ts';
import { hasDamagedLog } from '../../core/quarantine.ts';
import type { EntryId, Index } from '../../core/types.ts';
import type { SavedStates } from '../../log/directory/saved-states.ts';
import { attempt } from '../../log/disk/disk-error.ts';
import { fullMark } from '../../log/disk/disk.ts';
import { pageBytesOf } from '../../log/pages/named-pages.ts';
import type { LogTail } from '../../log/snapshots/backup-file.ts';
import { type Finding, problem, warning } from '../../util/finding.ts';
import type { CommonDeps } from '../common-deps.ts';
import { AbsentFiles, cannotOpen, GIVE_UP_ALL } from '../snapshots/absent-files.ts';

/** In election timeouts: the pause after a failure. Each attempt reads all data. */
const RETRY = 10;
const READ_BYTES = 1 << 20;

const HALF_CHANGED =
  'this node may have the last copy of damaged data, and a damaged page of its own keeps it from saving that. Its files are ' +
  'unchanged: restart the node. If this happens again, copy its directory elsewhere for cordwood recover, and replace its disk.';

export interface LastCopyDeps extends Pick<
  CommonDeps,
  'core' | 'failed' | 'log' | 'loop' | 'options' | 'state'
> {
  readonly environment: { readonly savedStates?: SavedStates };
  readonly backups: { ofOwnState(tail: LogTail | null): AsyncIterable<Uint8Array> & { close(): void } };
  readonly repair: { readonly wantedIndex: Index };
  readonly space: { readonly markBytes: number };
  readonly pageRepair: { readonly cannotRewind: boolean; readonly blockedIndex: Index };
}

/**
 * Saves the state of a follower before a snapshot with damaged pages replaces it. It may have the last copy of what they held.
 * No node can use that for a repair: the log that would tell whether the data has changed since is gone. An operator may know.
 * The entries that it has not applied are saved as they are: after a restart, it cannot tell which of them are committed.
 */
export class LastCopy {
  readonly #deps: LastCopyDeps;
  readonly #absent: AbsentFiles;
  /** Null until the directory has been read. */
  #paths: string[] | null = null;
  #failure: { readonly path: string; readonly text: string } | null = null;
  /** `Infinity` during an attempt. */
  #dueMs = 0;
  /**
   * Set if the log leads up to the snapshot. It then keeps growing, and so may the state. The file is named once for each request
   * of a snapshot, or the node would save one state after the other.
   */
  #request: { readonly index: Index; readonly path: string } | null = null;
  #awaited = { text: '', untilMs: -Infinity };

  constructor(deps: LastCopyDeps) {
    this.#deps = deps;
    this.#absent = new AbsentFiles(deps);
  }

  /** Returns whether a damaged snapshot of the entry `index` may replace the state. If not, it begins to save that. */
  release(index: Index, incomingBytes: number, isLogCurrent: boolean, hasGaps: boolean): boolean {
    const { core, environment, failed, options, pageRepair, repair, state } = this.#deps;
    const files = environment.savedStates;
    if (files === undefined || (core.lastIndex === 0 && !hasDamagedLog(core.state))) return true;
    if (this.#awaitsFile()) return false;
    // A node that has asked for the snapshot gets damaged files only if it lacks the same data, or is held up before it.
    // A gap may have been made while it was away.
    if (isLogCurrent && !hasGaps && index < pageRepair.blockedIndex) return true;
    if (this.#dueMs === Infinity || core.installing) return false;
    if (!isLogCurrent) this.#request = null;
    else if (this.#request?.index !== repair.wantedIndex)
      this.#request = {
        index: repair.wantedIndex,
        path: files.pathOf({ index: state.appliedIndex, term: core.termAt(state.appliedIndex) }),
      };
    if (files.paths().includes(this.#pathIn(files))) return true;
    // A half changed state cannot be saved. A rewind will undo that, or else a start, which applies nothing unasked.
    if (state.pager.failure !== null) {
      if (pageRepair.cannotRewind) failed(new CordwoodError('LOG_FAILED', HALF_CHANGED));
      return false;
    }
    if (options.runtime.now() < this.#dueMs) return false;
    // Without the snapshot that it follows, a log makes no backup. An empty one would only raise hopes.
    const hasNoTail = (): boolean => files.damagedTail(core.snapshotMetaAt(0), core.term) === null;
    if (core.lastIndex === 0 && attempt(hasNoTail) === true) return true;
    // The leader has applied the entries that hold up this node, but may have lost what they wrote.
    const lastIndex = !isLogCurrent ? core.lastIndex : index < pageRepair.blockedIndex ? 0 : index;
    void this.#save(files, incomingBytes, lastIndex);
    return false;
  }

  findings(): Finding[] {
    const files = this.#deps.environment.savedStates;
    if (files === undefined) return [];
    // An operator may have deleted one.
    if (this.#paths?.length !== 0) this.#paths = attempt(() => files.savedPaths());
    const saved = (this.#paths ?? []).map((path) => warning('disk', 'LAST_COPY', adviceFor(path)));
    if (this.#deps.options.runtime.now() < this.#awaited.untilMs)
      saved.unshift(problem('disk', 'LAST_COPY', this.#awaited.text));
    return this.#failure !== null && this.#failure.path === this.#pathIn(files)
      ? [problem('disk', 'LAST_COPY', this.#failure.text), ...saved]
      : saved;
  }

  /** What a file holds that cannot be opened cannot be saved, and is of no use once the rest of the state has gone. */
  #awaitsFile(): boolean {
    const { options } = this.#deps;
    const nowMs = options.runtime.now();
    const file = this.#absent.find();
    if (file === 'unknown') return true;
    if (file !== 'none') {
      const text = `this node may have the last copy of damaged data, and does not catch up while it ${cannotOpen(file)}. ${GIVE_UP_ALL}`;
      if (text !== this.#awaited.text) options.logger.error({ code: 'LAST_COPY' }, text);
      // Once it is back, its pages need time to be read again. The node may then do without the snapshot.
      this.#awaited = { text, untilMs: nowMs + 2 * RETRY * options.electionTimeoutMs };
    }
    return nowMs < this.#awaited.untilMs;
  }

  #pathIn(files: SavedStates): string {
    const { core, repair } = this.#deps;
    if (this.#request?.index === repair.wantedIndex) return this.#request.path;
    return files.pathOf({ index: core.lastIndex, term: core.termAt(core.lastIndex) });
  }

  async #save(files: SavedStates, incomingBytes: number, lastIndex: Index): Promise<void> {
    const { backups, log, loop, options, space } = this.#deps;
    const path = this.#pathIn(files);
    this.#dueMs = Infinity;
    try {
      files.removeUnfinished();
      const own = log.snapshots.latest;
      // With less, the node would catch up only to refuse the leader's entries.
      const spareBytes = incomingBytes + fullMark(space.markBytes);
      files.checkRoom(spareBytes + (own === null ? 0 : own.sizeBytes + pageBytesOf(own)));
      const backup = backups.ofOwnState(this.#tail(files, lastIndex));
      await files.write(path, backup, spareBytes).finally(() => backup.close());
      this.#paths = this.#failure = null;
      this.#dueMs = 0;
      options.logger.warn({ code: 'LAST_COPY' }, adviceFor(path));
    } catch (error) {
      // The directory may belong to another process by now.
      if (loop.stopped) return;
      attempt(() => files.removeUnfinished());
      const text =
        `this node may have the last copy of damaged data, and does not catch up until it has saved that: ${messageOf(error)}. ` +
        `Free up space or check its disk. Or stop it, copy its directory elsewhere for cordwood recover, create the empty file ${path}, and start it`;
      if (text !== this.#failure?.text) options.logger.error({ code: 'LAST_COPY' }, text);
      this.#failure = { path, text };
      this.#dueMs = options.runtime.now() + RETRY * options.electionTimeoutMs;
    }
  }

  #tail(files: SavedStates, lastIndex: Index): LogTail | null {
    const { core, options, state } = this.#deps;
    const end = core.snapshotMetaAt(Math.max(lastIndex, state.appliedIndex));
    if (end.index > state.appliedIndex) return { end, records: this.#records(state.appliedIndex + 1, end) };
    const salvaged = hasDamagedLog(core.state) ? files.damagedTail(end, core.term) : null;
    if (salvaged === null) return null;
    const { lost, slices } = salvaged;
    if (lost.length > 0)
      options.logger.error(
        { code: 'LAST_COPY', lost },
        "this node's data is saved without these damaged entries of its log",
      );
    async function* records(): LogTail['records'] {
      for (const { bytes } of slices) yield bytes;
    }
    return { end: salvaged.end, records: records(), lost };
  }

  async *#records(first: Index, end: EntryId): LogTail['records'] {
    const { core, log } = this.#deps;
    for (let next = first; next <= end.index;) {
      const { bytes, last } = await log.read(next, end.index, READ_BYTES);
      if (core.termAt(end.index) !== end.term) throw new Error('a leader has replaced the end of its log');
      yield bytes;
      next = last + 1;
    }
  }
}

function adviceFor(path: string): string {
  return `${path} has this node's data from before it caught up, and may have what the others have lost. Get the keys of maps with cordwood restore FILE --lost, and other data with --as. Then delete the file`;
}
