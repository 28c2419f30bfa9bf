import type { SavedStates } from '../../../../log/directory/saved-states.ts';
import { attempt } from '../../../../log/disk/disk-error.ts';
import { type Finding, problem } from '../../../../util/finding.ts';
import type { Environment } from '../../../0-base/opened/environment.ts';

const MAX_NAMED = 10;

/** Reports the files `undone-*.txt` until the operator has deleted them. `recover` writes them. */
export class DroppedLists {
  readonly #files: Pick<SavedStates, 'undonePaths'> | undefined;
  /** Null until the directory has been read. No file is added while the node runs. */
  #paths: string[] | null = null;

  constructor({ environment }: { readonly environment: Pick<Environment, 'savedStates'> }) {
    this.#files = environment.savedStates;
  }

  findings(): Finding[] {
    if (this.#paths?.length !== 0)
      this.#paths = attempt(() => this.#files?.undonePaths() ?? []) ?? this.#paths;
    if (!this.#paths?.length) return [];
    const text =
      'commands that may have been acknowledged were dropped after data was lost, and none ' +
      'of their changes are in effect. Resubmit the commands that you need, and then delete ' +
      `the files that list them: ${this.#paths.slice(0, MAX_NAMED).join(', ')}`;
    return [problem('disk', 'DATA_LOST', text)];
  }
}
