import { messageOf } from '../../../protocol/errors.ts';
import type { EntryId, Index } from '../../core/types.ts';
import type { SavedStates } from '../../log/directory/saved-states.ts';
import { attempt } from '../../log/disk/disk-error.ts';
import { fullMark } from '../../log/disk/disk.ts';
import { pageBytesOf } from '../../log/pages/named-pages.ts';
import type { LogTail } from '../../log/snapshots/backup-file.ts';
import { type Finding, problem, warning } from '../../util/finding.ts';
import type { CommonDeps } from '../common-deps.ts';

/** In election timeouts: the pause after a failure. Each attempt reads all data. */
const RETRY = 10;
const READ_BYTES = 1 << 20;

export interface LastCopyDeps extends Pick<CommonDeps, 'core' | 'log' | 'loop' | 'options' | 'state'> {
  readonly environment: { readonly savedStates?: SavedStates };
  readonly backups: { ofOwnState(tail: LogTail | null): AsyncIterable<Uint8Array> & { close(): void } };
  readonly space: { readonly markBytes: number };
  readonly repair: { readonly wantedIndex: Index };
}

/**
 * Saves the state of a follower before a snapshot with damaged pages replaces it. It may have the last copy of what they held.
 * No node can use that for a repair: the log that would tell whether the data has changed since is gone. An operator may know.
 * The entries that it has not applied are saved as they are: after a restart, it cannot tell which of them are committed.
 */
export class LastCopy {
  readonly #deps: LastCopyDeps;
  /** Null until the directory has been read. */
  #paths: string[] | null = null;
  #failure: { readonly path: string; readonly text: string } | null = null;
  /** `Infinity` during an attempt. */
  #dueMs = 0;

  constructor(deps: LastCopyDeps) {
    this.#deps = deps;
  }

  /** Returns whether a damaged snapshot of `incomingBytes` may replace the state. If not, it begins to save that. */
  release(incomingBytes: number): boolean {
    const { core, environment, options, repair, state } = this.#deps;
    const files = environment.savedStates;
    if (files === undefined || core.lastIndex === 0) return true;
    if (this.#dueMs === Infinity || core.installing) return false;
    if (files.paths().includes(this.#pathIn(files))) return true;
    // A half changed state cannot be saved. A rewind will undo that, unless the node has asked for a snapshot instead.
    if (state.pager.failure !== null) return repair.wantedIndex > 0;
    if (options.runtime.now() < this.#dueMs) return false;
    void this.#save(files, incomingBytes);
    return false;
  }

  findings(): Finding[] {
    const files = this.#deps.environment.savedStates;
    if (files === undefined) return [];
    // An operator may have deleted one.
    if (this.#paths?.length !== 0) this.#paths = attempt(() => files.savedPaths());
    const saved = (this.#paths ?? []).map((path) => warning('disk', 'LAST_COPY', adviceFor(path)));
    return this.#failure !== null && this.#failure.path === this.#pathIn(files)
      ? [problem('disk', 'LAST_COPY', this.#failure.text), ...saved]
      : saved;
  }

  #pathIn(files: SavedStates): string {
    const { core } = this.#deps;
    return files.pathOf({ index: core.lastIndex, term: core.termAt(core.lastIndex) });
  }

  async #save(files: SavedStates, incomingBytes: number): Promise<void> {
    const { backups, core, log, loop, options, space, state } = this.#deps;
    const path = this.#pathIn(files);
    this.#dueMs = Infinity;
    try {
      files.removeUnfinished();
      const own = log.snapshots.latest;
      // With less, the node would catch up only to refuse the leader's entries.
      const spareBytes = incomingBytes + fullMark(space.markBytes);
      files.checkRoom(spareBytes + (own === null ? 0 : own.sizeBytes + pageBytesOf(own)));
      const end = core.lastIndex > state.appliedIndex ? core.snapshotMetaAt(core.lastIndex) : null;
      const backup = backups.ofOwnState(end && { end, records: this.#records(state.appliedIndex + 1, end) });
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
  return `${path} has this node's data from before it caught up, and may have what the others have lost. Get that with cordwood restore --as, then delete the file`;
}
