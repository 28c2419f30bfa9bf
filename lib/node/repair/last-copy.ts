import { messageOf } from '../../../protocol/errors.ts';
import type { SavedStates } from '../../log/directory/saved-states.ts';
import { attempt } from '../../log/disk/disk-error.ts';
import { pageBytesOf } from '../../log/pages/named-pages.ts';
import { type Finding, problem, warning } from '../../util/finding.ts';
import type { CommonDeps } from '../common-deps.ts';

/** In election timeouts: the pause after a failure. Each attempt reads all data. */
const RETRY = 10;

export interface LastCopyDeps extends Pick<CommonDeps, 'core' | 'log' | 'loop' | 'options' | 'state'> {
  readonly environment: { readonly savedStates?: SavedStates };
  readonly backups: { ofOwnState(): AsyncIterable<Uint8Array> & { close(): void } };
  readonly space: { readonly known: boolean; readonly freeBytes: number };
}

/**
 * Saves the state of a follower before a snapshot with damaged pages replaces it. It may have the last copy of what they held.
 * No node can use that for a repair: the log that would tell whether the data has changed since is gone. An operator may know.
 */
export class LastCopy {
  readonly #deps: LastCopyDeps;
  /** Null until the directory has been read. */
  #paths: string[] | null = null;
  #failure: { readonly index: number; readonly text: string } | null = null;
  /** `Infinity` during an attempt. */
  #dueMs = 0;

  constructor(deps: LastCopyDeps) {
    this.#deps = deps;
  }

  /** Returns whether a damaged snapshot of `incomingBytes` may replace the state. If not, it begins to save that. */
  release(incomingBytes: number): boolean {
    const { core, environment, options, state } = this.#deps;
    const files = environment.savedStates;
    // An empty or half changed state has nothing to save.
    if (files === undefined || state.appliedIndex === 0 || state.pager.failure !== null) return true;
    if (options.runtime.now() < this.#dueMs || core.installing) return false;
    if (files.paths().includes(files.pathOf(state.appliedIndex))) return true;
    void this.#save(files, incomingBytes);
    return false;
  }

  findings(): Finding[] {
    const { environment, state } = this.#deps;
    // An operator may have deleted one.
    if (this.#paths?.length !== 0) this.#paths = attempt(() => environment.savedStates?.paths() ?? []);
    const saved = (this.#paths ?? []).map((path) => warning('disk', 'LAST_COPY', adviceFor(path)));
    return this.#failure?.index === state.appliedIndex
      ? [problem('disk', 'LAST_COPY', this.#failure.text), ...saved]
      : saved;
  }

  async #save(files: SavedStates, incomingBytes: number): Promise<void> {
    const { backups, log, loop, options, space, state } = this.#deps;
    const index = state.appliedIndex;
    this.#dueMs = Infinity;
    try {
      files.removeUnfinished();
      const own = log.snapshots.latest;
      const neededBytes = incomingBytes + (own === null ? 0 : own.sizeBytes + pageBytesOf(own));
      if (space.known && space.freeBytes < neededBytes) throw new Error(`${neededBytes} bytes must be free`);
      const backup = backups.ofOwnState();
      await files.write(index, backup).finally(() => backup.close());
      this.#paths = this.#failure = null;
      this.#dueMs = 0;
      options.logger.warn({ code: 'LAST_COPY' }, adviceFor(files.pathOf(index)));
    } catch (error) {
      // The directory may belong to another process by now.
      if (loop.stopped) return;
      attempt(() => files.removeUnfinished());
      const text =
        `this node may have the last copy of damaged data, and does not catch up until it has saved that: ${messageOf(error)}. ` +
        'Free up space or check its disk. To give up the copy, overwrite or delete that data, or replace this member';
      if (text !== this.#failure?.text) options.logger.error({ code: 'LAST_COPY' }, text);
      this.#failure = { index, text };
      this.#dueMs = options.runtime.now() + RETRY * options.electionTimeoutMs;
    }
  }
}

function adviceFor(path: string): string {
  return `${path} has this node's data from before it caught up, and may have what the others have lost. Get that with cordwood restore --as, then delete the file`;
}
