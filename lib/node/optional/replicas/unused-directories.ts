import { type Finding, warning } from '../../../util/finding.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { ReplicaSlot } from '../../0-base/options/node-options.ts';

const MAX_NAMED_PATHS = 10;

type UnusedDirectoriesDeps = Pick<CommonDeps, 'clusterId' | 'core' | 'options'>;

/** Reports the directories of removed nodes on a replica's volume. Each is a copy of the data that no vacuum reaches. */
export class UnusedDirectories {
  readonly #deps: UnusedDirectoriesDeps;
  readonly #slot: ReplicaSlot;
  #paths: readonly string[] = [];
  /** How many nodes had been removed when the volume was last read. */
  #retiredCount = 0;
  #dueMs = 0;

  constructor(deps: UnusedDirectoriesDeps, slot: ReplicaSlot) {
    this.#deps = deps;
    this.#slot = slot;
  }

  /** Called at intervals. Reads the volume after each removal, and then for as long as there is something to report. */
  async look(): Promise<void> {
    const { clusterId, core, options } = this.#deps;
    const { retired = [] } = core.config;
    if (retired.length === this.#retiredCount && this.#paths.length === 0) return;
    if (options.runtime.now() < this.#dueMs) return;
    this.#dueMs = Infinity;
    try {
      this.#paths = await this.#slot.unusedDirectories(clusterId, retired);
      this.#retiredCount = retired.length;
    } finally {
      this.#dueMs = options.runtime.now() + this.#slot.replaceAfterMs;
    }
  }

  findings(): Finding[] {
    const { length } = this.#paths;
    if (length === 0) return [];
    const more = length > MAX_NAMED_PATHS ? ` and ${length - MAX_NAMED_PATHS} more` : '';
    const message =
      'the volume has data directories that no member uses, because their nodes were removed: ' +
      `${this.#paths.slice(0, MAX_NAMED_PATHS).join(', ')}${more}. They contain old data, which a vacuum does not remove`;
    return [warning('members', 'DIRECTORY_UNUSED', message, { data: { directories: length } })];
  }
}
