import { type BadPage, mayComeBack } from '../../../bytes/paging/bad-pages.ts';
import type { Place } from '../../../bytes/paging/pool-content.ts';
import { PAGE_DIRECTORY } from '../../../log/directory-layout.ts';
import type { CommonDeps } from '../../common-deps.ts';
import { GIVE_UP_ALL, isAbsent } from '../../snapshots/absent-files.ts';

export const NO_PAGE_FILES: string =
  'all page files of this node are missing, and other nodes have not supplied all ' +
  `their data so far. If this persists, stop the node, check that ${PAGE_DIRECTORY}/ ` +
  `is mounted or put the files back, and start it again. ${GIVE_UP_ALL}`;

type AbsentVolumeDeps = Pick<CommonDeps, 'log' | 'options' | 'state'>;

/** See `PageFetch`. */
interface Outcomes {
  isHidden(page: BadPage): boolean;
  lost(): readonly {
    readonly page: BadPage;
    readonly place: Place;
    readonly mayBePartial: boolean;
    readonly awaited: readonly unknown[];
  }[];
}

/**
 * A node without any of its page files may have started before their volume was mounted, and so may its peers. A snapshot would
 * move what is in the log to files that the volume then hides. So the node takes none while more of its data may turn up.
 */
export class AbsentVolume {
  isAwaited: boolean;
  readonly #deps: AbsentVolumeDeps;
  readonly #fetch: Outcomes;
  #lookMs = 0;

  constructor(deps: AbsentVolumeDeps, fetch: Outcomes) {
    this.#fetch = fetch;
    this.#deps = deps;
    this.isAwaited = deps.log.recovery.shortPages?.areAllMissing === true;
  }

  turn(now: number): void {
    if (!this.isAwaited) return;
    const { log, options, state } = this.#deps;
    const { bad, files } = state.pager;
    // Not at the first repair: a peer without its volume can still supply the pages that its log has written anew.
    if (bad.isEmpty) this.isAwaited = false;
    else if (now >= this.#lookMs) {
      this.#lookMs = now + options.electionTimeoutMs;
      // A volume brings all files at once.
      this.isAwaited =
        isAbsent(files!, { number: log.recovery.shortPages!.numbers[0]! }) && this.#expectsMore();
    }
  }

  /** A page that all peers have lost for good must not count: they need this node's snapshots to refuse commands. */
  #expectsMore(): boolean {
    const { bad } = this.#deps.state.pager;
    if (bad.isSearching || bad.isPartial) return true;
    const lost = new Set<BadPage>();
    // The peers may have all of a tree but one value.
    for (const { awaited, mayBePartial, page, place } of this.#fetch.lost())
      if (awaited.length === 0 && !(mayBePartial && place.span === null)) lost.add(page);
    return [...bad.all()].some((page) => mayComeBack(page) && !lost.has(page) && !this.#fetch.isHidden(page));
  }
}
