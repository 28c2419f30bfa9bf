import type { BadPage } from '../../bytes/paging/bad-pages.ts';
import type { CommonDeps } from '../common-deps.ts';
import { cannotOpen, isAbsent } from '../snapshots/absent-files.ts';

/** In election timeouts: a file that has appeared may still be being copied. */
const COPYING = 10;

type AwaitedFileDeps = Pick<CommonDeps, 'options' | 'state'>;

/** Keeps an acknowledged command from being undone for a page whose file was only moved away, or has the wrong owner. */
export class AwaitedFile {
  readonly #deps: AwaitedFileDeps;
  #page: BadPage | null = null;
  #isGivenUp = false;
  #lookMs = 0;
  #absentMs = -Infinity;

  constructor(deps: AwaitedFileDeps) {
    this.#deps = deps;
  }

  /** Whether `page` may yet be read. Once false, it stays so: the other members may be refusing the command. */
  mayReturn(page: BadPage): boolean {
    if (page.isCorrupt || page.file.number === 0) return false;
    if (page !== this.#page)
      [this.#page, this.#isGivenUp, this.#lookMs, this.#absentMs] = [page, false, 0, -Infinity];
    const { options, state } = this.#deps;
    const nowMs = options.runtime.now();
    if (this.#isGivenUp || nowMs < this.#lookMs) return !this.#isGivenUp;
    this.#lookMs = nowMs + options.electionTimeoutMs;
    if (isAbsent(state.pager.files!, page.file)) {
      if (this.#absentMs === -Infinity) options.logger.error({ code: 'QUARANTINED' }, adviceFor(page));
      this.#absentMs = nowMs;
    } else if (!state.pager.reread(page))
      this.#isGivenUp = nowMs - this.#absentMs >= COPYING * options.electionTimeoutMs;
    return !this.#isGivenUp;
  }

  /** Returns what the operator should do; null unless the file of `page` is awaited. */
  advice(page: BadPage | null): string | null {
    return page !== null && page === this.#page && !page.isCorrupt && !this.#isGivenUp
      ? adviceFor(page)
      : null;
  }
}

function adviceFor({ file }: BadPage): string {
  return `a command that may have been acknowledged must run again, and waits because this node ${cannotOpen(file)}, which undoes the command`;
}
