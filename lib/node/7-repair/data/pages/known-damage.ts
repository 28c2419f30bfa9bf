import type { SavedStates } from '../../../../log/directory/saved-states.ts';
import { attempt } from '../../../../log/disk/disk-error.ts';
import type { CommonDeps } from '../../../1-sensors/common-deps.ts';

export interface KnownDamageDeps extends Pick<CommonDeps, 'core' | 'options' | 'state'> {
  readonly environment: { readonly savedStates?: Pick<SavedStates, 'readDamaged' | 'writeDamaged'> };
}

/**
 * Remembers across restarts which page files have pages that no peer has supplied. A restarted node would
 * otherwise seem healthy until the scrubber reaches those files, and would drop the log that a member with
 * the last copy needs.
 */
export class KnownDamage {
  readonly #deps: KnownDamageDeps;
  /**
   * The stored file numbers, joined with commas; null until a write has succeeded. The first write reserves
   * the disk space.
   */
  #written: string | null = null;
  /** `BadPages.changes` at the last look. */
  #seen = -1;
  #retryMs = 0;
  /** False as long as the node has nothing that could be damaged. */
  isNeeded: boolean;

  constructor(deps: KnownDamageDeps) {
    this.#deps = deps;
    const { bad, files } = deps.state.pager;
    const numbers = attempt(() => deps.environment.savedStates?.readDamaged() ?? []);
    this.isNeeded = numbers?.length !== 0;
    // A list that cannot be read may name any file. `turn` replaces it only after all have been checked.
    for (const number of numbers ?? files?.byNumber.keys() ?? []) {
      const file = files?.byNumber.get(number);
      if (file !== undefined) bad.check(file);
    }
  }

  get isUnsaved(): boolean {
    return this.isNeeded && this.#deps.state.pager.bad.changes !== this.#seen;
  }

  /** Called while `PageFetch.isDone` is true. */
  turn(now: number): void {
    const { core, environment, options, state } = this.#deps;
    const { bad, files } = state.pager;
    this.isNeeded ||= bad.count > 0 || (files !== null && files.bytes > 0);
    if (!this.isNeeded || bad.changes === this.#seen || now < this.#retryMs || core.installing) return;
    const numbers = [...new Set(Array.from(bad.all(), ({ file }) => file.number))].sort((a, b) => a - b);
    const write = (): void => environment.savedStates?.writeDamaged(numbers);
    if (numbers.join() !== this.#written && attempt(write) === null) {
      this.#written = null;
      this.#retryMs = now + options.electionTimeoutMs;
    } else [this.#written, this.#seen] = [numbers.join(), bad.changes];
  }
}
