import type { BadPage } from '../../../bytes/paging/bad-pages.ts';
import type { Absence } from '../../../bytes/paging/page-device.ts';
import type { PageFile, PageFiles } from '../../../bytes/paging/page-files.ts';
import { PAGE_DIRECTORY, PAGES_GONE_FILE } from '../../../log/directory-layout.ts';
import { yieldToIo } from '../../../util/runtime.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';

/** Limits the files checked in one turn: the node's own thread opens them, and a state may have 60,000. */
const FILES_PER_TURN = 32;
/**
 * In election timeouts: how long the negative result of a multi-turn search stays valid. A leader offers its
 * snapshot again sooner than that, and a backup gives up on a file later.
 */
const VALID = 10;

const GIVE_UP = `create the empty file ${PAGES_GONE_FILE} in the node's data directory, and restart the node`;
export const GIVE_UP_ALL: string = `To declare all missing or truncated page files lost, ${GIVE_UP}`;

/** Each ends a sentence about a page file. */
export const ABSENCES: Readonly<Record<Absence, string>> = {
  missing: `is missing (move it back, or declare all missing or truncated page files lost: ${GIVE_UP})`,
  'given up': 'has been declared lost',
  cut: 'is truncated (if you have a complete copy, stop the node and put that copy back)',
  forbidden: 'cannot be opened (check that it is a file which the node may read and write)',
};

/** Whether a page file is missing or may not be opened, so that its data may yet come back. */
export function isAbsent({ device }: PageFiles, { number }: Pick<PageFile, 'number'>): boolean {
  return device.absenceOf({ file: number, position: 0, length: 0 }) !== null;
}

/** Whether a bad page lies behind the end of its file, which may be empty, so that it may yet come back. */
export function isCutShort({ absence, isCorrupt }: BadPage): boolean {
  return absence === 'cut' && !isCorrupt;
}

/** Ends a sentence about a node, and says what its operator should do. */
export function cannotOpen({ number }: Pick<PageFile, 'number'>): string {
  return (
    `cannot open ${PAGE_DIRECTORY}/${number}.pages. Move that file back if it is missing, or ` +
    `correct its permissions. If the file is no longer usable, remove it. ${GIVE_UP_ALL}`
  );
}

type AbsentFilesDeps = Pick<CommonDeps, 'loop' | 'options' | 'state'>;

/** Looks for absent page files among those that the state needs, a few in each turn. */
export class AbsentFiles {
  readonly #deps: AbsentFilesDeps;
  #found: PageFile | null = null;
  #isSearching = false;
  #noneUntilMs = -Infinity;

  constructor(deps: AbsentFilesDeps) {
    this.#deps = deps;
  }

  /** Returns one such file. After `unknown`, the search continues, so call again. */
  find(): PageFile | 'none' | 'unknown' {
    const { options, state } = this.#deps;
    const { files } = state.pager;
    if (files === null || options.runtime.now() < this.#noneUntilMs) return 'none';
    if (!this.#isSearching && (this.#found === null || !isMissed(files, this.#found)))
      void this.#search(files);
    return this.#isSearching ? 'unknown' : (this.#found ?? 'none');
  }

  /** With few files, this is done when it returns. */
  async #search(files: PageFiles): Promise<void> {
    const { loop, options } = this.#deps;
    this.#isSearching = true;
    this.#found = null;
    let count = 0;
    for (const file of files.byNumber.values()) {
      if (++count % FILES_PER_TURN === 0) await yieldToIo(options.runtime);
      if (loop.stopped) return;
      if (!isMissed(files, file)) continue;
      this.#found = file;
      break;
    }
    this.#isSearching = false;
    if (this.#found === null && count >= FILES_PER_TURN)
      this.#noneUntilMs = options.runtime.now() + VALID * options.electionTimeoutMs;
  }
}

function isMissed(files: PageFiles, file: PageFile): boolean {
  const isNeeded = file.liveBytes > 0 && file.writtenBytes > 0 && files.byNumber.has(file.number);
  return isNeeded && isAbsent(files, file);
}
