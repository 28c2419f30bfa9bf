import { CordwoodError, messageOf } from '../../../../../protocol/errors.ts';
import { hasDamagedLog } from '../../../../core/recovery/quarantine.ts';
import type { EntryId, Index } from '../../../../core/types.ts';
import { PAGE_DIRECTORY } from '../../../../log/directory-layout.ts';
import type { SavedStates } from '../../../../log/directory/saved-states.ts';
import { attempt } from '../../../../log/disk/disk-error.ts';
import { fullMark } from '../../../../log/disk/disk.ts';
import { pageBytesOf } from '../../../../log/pages/named-pages.ts';
import type { LogTail } from '../../../../log/snapshots/backup-file.ts';
import { type Finding, problem, warning } from '../../../../util/finding.ts';
import { shellCommand } from '../../../../util/text.ts';
import type { CommonDeps } from '../../../1-sensors/common-deps.ts';
import type { DamagedOffer } from '../../../0-base/holds/node-hold.ts';
import { ABSENCES, AbsentFiles, cannotOpen, GIVE_UP_ALL, isCutShort } from '../../files/absent-files.ts';
import type { PageRepair } from '../page-repair.ts';
import type { Backups } from '../../files/backup.ts';
import type { StateRepair } from '../../../3-apply-writes/snapshots/state-repair.ts';
import type { SpaceGuard } from '../../../1-sensors/disk-space/space-guard.ts';
import type { Environment } from '../../../0-base/opened/environment.ts';

/** In election timeouts: the pause after a failure. Each attempt reads all data. */
const RETRY = 10;
const READ_BYTES = 1 << 20;
/** Limits the saves for one request. A sender with more damage than it can list reports all files as damaged, even new ones. */
const MAX_SAVES = 4;
/** An operator can waive the saving with an empty file. The waiver expires, so that it cannot apply to later damage. */
const WAIVER_MS = 3_600_000;

const HALF_CHANGED =
  'this node may have the last copy of data that is damaged on other nodes, but cannot save that ' +
  'copy because one of its own pages is damaged. Its files are unchanged: restart the node. If this ' +
  'happens again, copy its directory elsewhere for cordwood recover, and replace its disk.';

export interface LastCopyDeps extends Pick<
  CommonDeps,
  'core' | 'failed' | 'holds' | 'log' | 'loop' | 'options' | 'state'
> {
  readonly environment: Pick<Environment, 'savedStates'>;
  readonly backups: Pick<Backups, 'ofOwnState'>;
  readonly stateRepair: Pick<StateRepair, 'wantedIndex'>;
  readonly space: Pick<SpaceGuard, 'markBytes'>;
}

/** What has been saved since the node began to ask for a snapshot. */
interface Request {
  readonly wantedIndex: Index;
  /** The damaged files of those offers, each with its sender. */
  readonly losses: Set<string>;
  saves: number;
}

/**
 * Saves the state of a follower before a snapshot with damaged pages replaces it, because the follower may
 * have the last copy of their content. No node can use that copy for a repair: the log that would show
 * whether the data has changed since is gone. An operator may know. Unapplied entries are saved as entries,
 * because after a restart the follower cannot tell which of them are committed.
 */
export class LastCopy {
  readonly #deps: LastCopyDeps;
  readonly #pageRepair: Pick<PageRepair, 'blocked' | 'cannotRewind'>;
  readonly #absent: AbsentFiles;
  /** Null until the directory has been read. */
  #paths: string[] | null = null;
  #failure: { readonly isCurrent: () => boolean; readonly text: string } | null = null;
  /** `Infinity` during an attempt. */
  #dueMs = 0;
  /** Set if the log leads up to the snapshot. */
  #request: Request | null = null;
  #waivedUntilMs = -Infinity;
  /** Whether an attempt has failed at an entry, so that the next one reads past damage. */
  #hasBadEntry = false;
  #awaited = { text: '', untilMs: -Infinity };

  constructor(deps: LastCopyDeps, pageRepair: Pick<PageRepair, 'blocked' | 'cannotRewind'>) {
    this.#deps = deps;
    this.#pageRepair = pageRepair;
    this.#absent = new AbsentFiles(deps);
    attempt(() => this.#takeWaiver());
    deps.holds.register({ name: 'last copy', stopsDamagedInstall: (offer) => !this.release(offer) });
  }

  /** Returns whether the offered snapshot may replace the state. If not, it begins to save the state. */
  release(offer: DamagedOffer): boolean {
    const { core, environment, failed, options, stateRepair, state } = this.#deps;
    const { damagedFiles, index, isLogCurrent } = offer;
    const files = environment.savedStates;
    if (files === undefined || (core.lastIndex === 0 && !hasDamagedLog(core.state))) return true;
    if (this.#awaitsFile()) return false;
    // A node that has asked for the snapshot gets damaged files only if it lacks the same data, or is held up before it.
    // File 0 stands for values that the sender lost, possibly while this node was down.
    if (isLogCurrent && !damagedFiles.includes(0) && index < this.#pageRepair.blocked.index) return true;
    if (this.#dueMs === Infinity || core.installing) return false;
    if (!isLogCurrent) this.#request = null;
    else if (this.#request?.wantedIndex !== stateRepair.wantedIndex)
      this.#request = { wantedIndex: stateRepair.wantedIndex, losses: new Set(), saves: 0 };
    // The sender has applied the entries up to `index`, but may have lost what they wrote.
    const last = isLogCurrent ? Math.max(index, state.appliedIndex) : core.lastIndex;
    const path = files.pathOf({ index: last, term: core.termAt(last) });
    this.#takeWaiver();
    if (
      options.runtime.now() < this.#waivedUntilMs ||
      this.#hasSavedFor(offer) ||
      files.paths().includes(path)
    )
      return true;
    // A half changed state cannot be saved, so this waits for a rewind. If none is possible, the node stops. A restart loads a
    // whole state, and the node then applies no further entry until it learns that the entry is committed.
    if (state.pager.failure !== null) {
      if (this.#pageRepair.cannotRewind) failed(new CordwoodError('LOG_FAILED', HALF_CHANGED));
      return false;
    }
    if (options.runtime.now() < this.#dueMs) return false;
    // Without the snapshot that it follows, a log yields no backup, and an empty backup would mislead the
    // operator.
    const hasNoTail = (): boolean => files.damagedTail(core.snapshotMetaAt(0), core.term) === null;
    if (core.lastIndex === 0 && attempt(hasNoTail) === true) return true;
    void this.#save(files, path, last, offer);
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
    return this.#failure?.isCurrent() === true
      ? [problem('disk', 'LAST_COPY', this.#failure.text), ...saved]
      : saved;
  }

  /**
   * Whether the snapshot must wait for an absent or truncated page file. The file's data cannot be saved now,
   * and is useless once the rest of the state has been replaced.
   */
  #awaitsFile(): boolean {
    const { options } = this.#deps;
    const nowMs = options.runtime.now();
    const file = this.#absent.find();
    if (file === 'unknown') return true;
    const obstacle = file === 'none' ? this.#cutFile() : `it ${cannotOpen(file)}`;
    if (obstacle !== null) {
      const text =
        'this node may have the last copy of data that is damaged ' +
        `on other nodes, so it does not catch up while ${obstacle}`;
      if (text !== this.#awaited.text) options.logger.error({ code: 'LAST_COPY' }, text);
      // When the file is back, its pages need time to be read again. The node may then no longer need the
      // snapshot.
      this.#awaited = { text, untilMs: nowMs + 2 * RETRY * options.electionTimeoutMs };
    }
    return nowMs < this.#awaited.untilMs;
  }

  /** Describes a truncated page file, if this node needs records that were beyond its end. */
  #cutFile(): string | null {
    const page = [...this.#deps.state.pager.bad.all()].find(isCutShort);
    return page === undefined
      ? null
      : `${PAGE_DIRECTORY}/${page.file.number}.pages ${ABSENCES.cut}. ${GIVE_UP_ALL}`;
  }

  /** Accepts a waiver for any entry, because the cluster may have advanced since the node suggested the file's name. */
  #takeWaiver(): void {
    const { environment, options } = this.#deps;
    if (environment.savedStates?.removeEmpty() !== true) return;
    this.#waivedUntilMs = options.runtime.now() + WAIVER_MS;
    options.logger.warn(
      { code: 'LAST_COPY' },
      'the empty marker file was found: for one hour, a snapshot may ' +
        "replace this node's data without a copy being saved first",
    );
  }

  /**
   * Whether an earlier save covers this offer. Snapshots may arrive faster than a state can be saved, and a
   * newer snapshot with the same damage has lost no further data.
   */
  #hasSavedFor(offer: DamagedOffer): boolean {
    if (this.#request === null) return false;
    const { losses, saves } = this.#request;
    return saves >= MAX_SAVES || (saves > 0 && lossesOf(offer).every((loss) => losses.has(loss)));
  }

  async #save(files: SavedStates, path: string, last: Index, offer: DamagedOffer): Promise<void> {
    const { backups, core, log, loop, options, stateRepair, space, state } = this.#deps;
    const request = this.#request;
    this.#dueMs = Infinity;
    try {
      files.removeUnfinished();
      const own = log.snapshots.latest;
      // With less space, the node would catch up only to refuse the leader's entries.
      const spareBytes = offer.bytes + fullMark(space.markBytes);
      let bytes = own === null ? 0 : own.sizeBytes + pageBytesOf(own);
      for (let index = state.appliedIndex + 1; index <= last; index++) bytes += core.state.log.sizeAt(index);
      files.checkRoom(spareBytes + bytes);
      const backup = backups.ofOwnState(this.#tail(files, last));
      await files.write(path, backup, spareBytes).finally(() => backup.close());
      this.#paths = this.#failure = null;
      this.#dueMs = 0;
      this.#hasBadEntry = false;
      if (request !== null) {
        request.saves++;
        for (const loss of lossesOf(offer)) request.losses.add(loss);
      }
      options.logger.warn({ code: 'LAST_COPY' }, adviceFor(path));
    } catch (error) {
      // The directory may belong to another process by now.
      if (loop.stopped) return;
      attempt(() => files.removeUnfinished());
      const text =
        'this node may have the last copy of data that is damaged on other nodes, so it ' +
        `does not catch up until it has saved that copy: ${messageOf(error)}. Free up space ` +
        'or check its disk. Alternatively, stop the node, copy its directory elsewhere ' +
        `for cordwood recover, create the empty file ${path}, and start the node`;
      if (text !== this.#failure?.text) options.logger.error({ code: 'LAST_COPY' }, text);
      const isCurrent = (): boolean =>
        request === null ? core.lastIndex === last : stateRepair.wantedIndex === request.wantedIndex;
      this.#failure = { isCurrent, text };
      this.#dueMs = options.runtime.now() + RETRY * options.electionTimeoutMs;
    }
  }

  #tail(files: SavedStates, last: Index): LogTail | null {
    const { core, options, state } = this.#deps;
    const base = core.snapshotMetaAt(state.appliedIndex);
    const isDamaged = this.#hasBadEntry || hasDamagedLog(core.state);
    const salvaged = isDamaged ? files.damagedTail(base, core.term) : null;
    if (salvaged === null) {
      if (last <= base.index) return null;
      const end = core.snapshotMetaAt(last);
      return { end, records: this.#records(base.index + 1, end) };
    }
    const { lost, slices } = salvaged;
    if (lost.length > 0)
      options.logger.error(
        { code: 'LAST_COPY', lost },
        "the saved copy of this node's data omits the listed log entries, which are damaged",
      );
    async function* records(): LogTail['records'] {
      for (const { bytes } of slices) yield bytes;
    }
    return { end: salvaged.end, records: records(), lost };
  }

  async *#records(first: Index, end: EntryId): LogTail['records'] {
    const { core, log } = this.#deps;
    for (let next = first; next <= end.index;) {
      const { bytes, last } = await log.read(next, end.index, READ_BYTES).catch((error: unknown) => {
        this.#hasBadEntry = CordwoodError.is(error) && error.code === 'LOG_DAMAGED';
        throw error;
      });
      if (core.termAt(end.index) !== end.term)
        throw new Error("a leader has replaced the end of this node's log");
      yield bytes;
      next = last + 1;
    }
  }
}

function lossesOf({ damagedFiles, from, index }: DamagedOffer): string[] {
  // Lost values in no file (number 0) cannot be identified, so they count as new in each snapshot.
  return damagedFiles.map((file) => (file === 0 ? `${from} gaps ${index}` : `${from} ${file}`));
}

function adviceFor(path: string): string {
  return (
    `${path} has this node's data from before it caught up, and may contain ` +
    'data that the other nodes have lost. Restore map keys with cordwood restore ' +
    `${shellCommand(path)} --lost, and other data with --as. Then delete the file`
  );
}
