import { type BadPage, mayComeBack } from '../../../../bytes/paging/bad-pages.ts';
import type { Place } from '../../../../bytes/paging/pool-content.ts';
import { PAGE_DIRECTORY } from '../../../../log/directory-layout.ts';
import type { CommonDeps } from '../../../1-sensors/common-deps.ts';
import { GIVE_UP_ALL, isAbsent } from '../../files/absent-files.ts';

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
 * A node that has none of its page files may have started before their volume was mounted, and so may its
 * peers. A snapshot would move data from the log into files that the volume hides once it is mounted. The
 * node therefore takes no snapshot while more of its data may appear.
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
    // One repaired page must not end the wait: a peer without its volume can still supply pages that it
    // rebuilt from its log.
    if (bad.isEmpty) this.isAwaited = false;
    else if (now >= this.#lookMs) {
      this.#lookMs = now + options.electionTimeoutMs;
      // Mounting the volume makes all files appear at once, so checking one file is sufficient.
      this.isAwaited =
        isAbsent(files!, { number: log.recovery.shortPages!.numbers[0]! }) && this.#expectsMore();
    }
  }

  /**
   * Whether more of this node's data may appear. A page that all peers have lost permanently does not count:
   * refusing a command that needs the page requires a snapshot on this node.
   */
  #expectsMore(): boolean {
    const { bad } = this.#deps.state.pager;
    if (bad.isSearching || bad.isPartial) return true;
    const lost = new Set<BadPage>();
    // The peers may have all of a tree page except one value, so such a page does not count as lost.
    for (const { awaited, mayBePartial, page, place } of this.#fetch.lost())
      if (awaited.length === 0 && !(mayBePartial && place.span === null)) lost.add(page);
    return [...bad.all()].some((page) => mayComeBack(page) && !lost.has(page) && !this.#fetch.isHidden(page));
  }
}
